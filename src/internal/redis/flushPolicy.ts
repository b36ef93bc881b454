/**
 * Decides when the outbox sends its queue, and how large a batch may be (R51, batching). These are pure functions of
 * what the outbox has seen. They affect only latency and throughput, never the order of requests.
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
 * Only the reply to a batch shows that contention has ended, so after this many unbatched sends, try a batch again.
 * With three callers on free locks, this saves about a seventh of the processor time.
 */
const probeAfter = 32

export interface State {
  readonly kind: BatchKind
  /** The requests that were sent and have no answer yet. */
  readonly inFlight: number
  /** That number just after the last batch was sent, which estimates the number of concurrent callers. */
  readonly concurrency: number
  /** Whether the queue was flushed since the last answer. */
  readonly hasFlushed: boolean
  /** What the last batch has found. */
  readonly isContended: boolean
  /** The requests that were sent by themselves since a batch last found contention. */
  readonly unbatched: number
  /** No batch is larger, unless it is a single request. */
  readonly maxSize: number
  /** A queue of this size is flushed without waiting for more. */
  readonly targetSize: number
}

export const initial = (kind: BatchKind): State => ({
  kind,
  inFlight: 0,
  concurrency: 0,
  hasFlushed: false,
  isContended: false,
  unbatched: 0,
  maxSize: smallBatch,
  targetSize: smallBatch
})

/** When to flush a queue of this size, to which a request was just added. */
export const whenToFlush = (state: State, size: number, isSlow: boolean): "now" | "next" | "afterTurn" => {
  if (size >= state.targetSize || isSlow && size >= smallBatch) return "now"
  // Effect runs fibers one after the other within a turn of the event loop, so more requests may follow a flush.
  if (state.hasFlushed) return "afterTurn"
  // The next holder of a contended lock, or the followers of a flight, may be waiting for this request. With
  // `smallBatch` requests in flight they wait anyway, and flushing now would only send one command per request.
  const isAwaited = state.isContended || state.kind === "flights"
  return isAwaited && state.inFlight < smallBatch ? "now" : "next"
}

/** Under contention, the next holder of a lock would have to wait until Redis has run the whole batch. */
export const isWorthBatching = ({ isContended, kind, unbatched }: State, requests: number): boolean =>
  kind === "flights" ? requests >= 2 : requests >= (isContended ? few : 2) || unbatched >= probeAfter

export const flushed = (state: State): State => ({ ...state, hasFlushed: true, targetSize: state.maxSize })

export const sentAlone = (state: State, size: number): State => ({
  ...state,
  inFlight: state.inFlight + size,
  unbatched: state.unbatched + 1
})

export const sentBatch = (state: State, size: number): State => {
  const inFlight = state.inFlight + size
  return { ...state, inFlight, concurrency: inFlight }
}

/** A command was answered, or has failed. */
export const ended = (state: State, size: number): State => ({
  ...state,
  inFlight: state.inFlight - size,
  hasFlushed: false
})

/**
 * A batch was answered. The next one takes half of the callers, so that Redis runs one half while this process resumes
 * the other.
 */
export const answered = (state: State, isContended: boolean): State => {
  const maxSize = isContended ? smallBatch : largeBatch
  const half = Math.ceil(state.concurrency / 2)
  const targetSize = state.concurrency >= few ? Math.min(maxSize, half) : state.targetSize
  return { ...state, isContended, unbatched: isContended ? 0 : state.unbatched, maxSize, targetSize }
}
