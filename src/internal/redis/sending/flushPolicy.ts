/**
 * Decides when the outbox sends its queue, and how large a batch may be (R51, batching). This affects only latency
 * and throughput, never the order of requests.
 *
 * All sizes count a request once for each of its locks.
 */
import type { BatchKind } from "./batch.js"

/**
 * R22 (short scripts): Redis serves no other client during a batch, and a contended lock takes several times as long as
 * a free one.
 */
const largeBatch = 32
const smallBatch = 8

/** Fewer requests than this are not worth splitting into two batches, nor worth batching under contention. */
const few = 4

/**
 * Only the reply to a batch shows that contention has ended, so after this many unbatched sends, every request is
 * batched until a batch finds contention. With three callers on free locks, this saves a seventh of the processor time.
 * A single caller gains too, because the script of a batch takes Redis a fifth fewer instructions for a free lock.
 */
const unbatchedMax = 32

export class FlushPolicy {
  /** The requests that were sent and have no answer yet. */
  private inFlight = 0
  /** That number just after the last batch was sent, which estimates the number of concurrent callers. */
  private concurrency = 0
  /** Whether the queue was flushed since the last answer. */
  private hasFlushed = false
  /** What the last batch has found. */
  private isContended = false
  /** The requests that were sent by themselves since a batch last found contention. */
  private unbatched = 0
  /** No batch is larger, unless it is a single request. */
  private maxSize = smallBatch
  /** A queue of this size is flushed without waiting for more. */
  private targetSize = smallBatch

  constructor(private readonly kind: BatchKind) {}

  allows(size: number): boolean {
    return size <= this.maxSize
  }

  /** When to flush a queue of this size, to which a request was just added. */
  whenToFlush(size: number, isSlow: boolean): "now" | "next" | "afterTurn" {
    if (size >= this.targetSize || isSlow && size >= smallBatch) return "now"
    // Effect runs fibers one after the other within a turn of the event loop, so more requests may follow a flush.
    if (this.hasFlushed) return "afterTurn"
    // The next holder of a contended lock, or the followers of a flight, may be waiting for this request. With
    // `smallBatch` requests in flight they wait anyway, and flushing now would only send one command per request.
    const isAwaited = this.isContended || this.kind === "flights"
    return isAwaited && this.inFlight < smallBatch ? "now" : "next"
  }

  /** Under contention, the next holder of a lock would have to wait until Redis has run the whole batch. */
  isWorthBatching(requests: number): boolean {
    if (this.kind !== "locks") return requests >= 2
    return requests >= (this.isContended ? few : 2) || this.unbatched >= unbatchedMax
  }

  onFlush(): void {
    this.hasFlushed = true
    this.targetSize = this.maxSize
  }

  onSentAlone(size: number): void {
    this.inFlight += size
    this.unbatched++
  }

  onSentBatch(size: number): void {
    this.inFlight += size
    this.concurrency = this.inFlight
  }

  /** A command was answered, or has failed. */
  onEnd(size: number): void {
    this.inFlight -= size
    this.hasFlushed = false
  }

  /** The next batch takes half of the callers, so that Redis runs one half while this process resumes the other. */
  onBatchReply(isContended: boolean): void {
    this.isContended = isContended
    if (isContended) this.unbatched = 0
    this.maxSize = isContended ? smallBatch : largeBatch
    if (this.concurrency >= few) this.targetSize = Math.min(this.maxSize, Math.ceil(this.concurrency / 2))
  }
}
