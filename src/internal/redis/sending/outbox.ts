/**
 * Queues the requests of one turn of the event loop, and sends them in order, as batches (R51, batching).
 * flushPolicy.ts decides when the queue is sent.
 */
import { hashTagOf } from "../../port/key.js"
import { afterTurn, inMicrotask } from "../../runtime/eventLoop.js"
import type { Carrier } from "../connection/call.js"
import type { BatchKind, BatchReply } from "./batch.js"
import { FlushPolicy } from "./flushPolicy.js"
import type { BatchMember, BatchOwner } from "./scriptCalls.js"
import { BatchCall, SingleCall } from "./scriptCalls.js"
import type { ScriptServer } from "./scriptServer.js"

export interface Options {
  readonly link: Carrier
  readonly server: ScriptServer
  readonly soon: Soon
  /** Whether the client writes its commands only after the current turn. */
  readonly writesLate: boolean
}

/** Schedules a function. */
export interface Soon {
  /** Runs the function as soon as the current code has ended. */
  readonly next: (run: () => void) => void
  /** Runs the function after the current turn of the event loop. */
  readonly afterTurn: (run: () => void) => void
}

export const soon: Soon = { next: inMicrotask, afterTurn }

const hashTagOfMember = ({ request }: BatchMember): string => hashTagOf(request.keys[0]?.[0] ?? "")

export class Outbox implements BatchOwner {
  private queue: Array<BatchMember> = []
  /** The number of locks or flights in the queue. */
  private size = 0
  private readonly policy: FlushPolicy
  /** Whether the client has a batch that it will write only after the current turn. */
  private hasUnwrittenBatch = false

  constructor(readonly kind: BatchKind, readonly head: ReadonlyArray<string>, private readonly options: Options) {
    this.policy = new FlushPolicy(kind)
  }

  add(member: BatchMember): void {
    const { isSlow = false, keys, waitsForConnection } = member.request
    // A batch as a whole either waits for a connection, or does not.
    const fits = this.queue[0]?.request.waitsForConnection === waitsForConnection &&
      this.policy.allows(this.size + keys.length)
    if (!fits) this.flush()
    this.queue.push(member)
    this.size += keys.length
    const when = this.policy.whenToFlush(this.size, isSlow)
    if (when === "now") this.flush()
    else if (this.queue.length === 1) this.options.soon[when](this.flush)
  }

  readonly flush = (): void => {
    const { queue } = this
    if (queue.length === 0) return
    this.queue = []
    this.size = 0
    this.policy.onFlush()
    // The requests for one lock or flight have the same hash tag, so they stay in order.
    for (
      const group of this.options.server.separatesHashTags
        ? Map.groupBy(queue, hashTagOfMember).values()
        : [queue]
    ) {
      if (this.policy.isWorthBatching(group.length)) this.sendBatch(group)
      else for (const member of group) this.sendAlone(member)
    }
  }

  sendAlone(member: BatchMember): void {
    const { link, server } = this.options
    const size = member.request.keys.length
    this.policy.onSentAlone(size)
    link.send(new SingleCall(server, member, () => this.policy.onEnd(size)))
  }

  private sendBatch(members: ReadonlyArray<BatchMember>): void {
    const { link, server, soon, writesLate } = this.options
    const call = new BatchCall(server, members, this)
    this.policy.onSentBatch(call.size)
    link.send(call)
    if (!writesLate || this.hasUnwrittenBatch) return
    this.hasUnwrittenBatch = true
    soon.afterTurn(() => this.hasUnwrittenBatch = false)
  }

  onBatchEnd(size: number, reply: BatchReply | undefined, resumeCallers: () => void): void {
    const end = (): void => {
      this.policy.onEnd(size)
      if (reply !== undefined) this.policy.onBatchReply(reply.isContended)
      resumeCallers()
    }
    // Redis should run the unwritten batch while the callers of an answered one continue, and not after that.
    if (reply !== undefined && this.hasUnwrittenBatch) this.options.soon.afterTurn(end)
    else end()
  }

  defer(run: () => void): void {
    this.options.soon.next(run)
  }
}
