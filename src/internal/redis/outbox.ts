/**
 * Queues the requests of one turn of the event loop, and sends them in order, as batches (R51, batching): those for
 * locks to run.lua, and those for flights to runFlights.lua. Each request has its own answer and its own failure.
 * flushPolicy.ts decides when the queue is sent.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { BackendError } from "../../DlockError.js"
import { groupBy } from "../helpers.js"
import { hashTagOf } from "../port/key.js"
import type { BatchKind, BatchReply } from "./batch.js"
import { Batch, readBatchReply, resendAlone, succeeded } from "./batch.js"
import type { Failure } from "./connection/failure.js"
import * as Failures from "./connection/failure.js"
import type { Link } from "./connection/link.js"
import * as Policy from "./flushPolicy.js"
import type { BatchEncoding, Request } from "./request.js"
import type { Runner, ScriptCall } from "./runner.js"
import { readOrDie, refusal } from "./runner.js"
import type { Script, ScriptReply } from "./script.js"
import { toWhole } from "./script.js"

export interface Options {
  readonly kind: BatchKind
  /** The script that runs a batch. */
  readonly script: Script<Batch, unknown>
  /** The first arguments of each batch, which describe the process. */
  readonly head: ReadonlyArray<string>
  readonly link: Link
  readonly runner: Runner
  readonly soon: Soon
  /** Whether the server is known to require that all keys of a command are in one slot. */
  readonly needsOneSlot: boolean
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

export const soon: Soon = { next: queueMicrotask, afterTurn: setImmediate }

/** A request, and the caller that waits for its answer. */
interface Pending {
  readonly request: Request<unknown, ScriptReply, unknown>
  resume(answer: Effect.Effect<unknown, BackendError>): void
}

interface Queued extends Pending {
  readonly encoding: BatchEncoding<unknown>
}

const fail = ({ request, resume }: Pending, failure: Failure): void =>
  resume(Effect.fail(new BackendError({ operation: request.script.name, ...failure })))

/** A request without keys fits into any slot. */
const hashTagOfRequest = ({ encoding }: Queued): string => hashTagOf(encoding.keys[0] ?? "")

export class Outbox {
  private queue: Array<Queued> = []
  /** The number of locks or flights in the queue. */
  private size = 0
  private policy: Policy.State
  private needsOneSlot: boolean
  /** Whether the client has a batch that it will write only after the current turn. */
  private hasUnwrittenBatch = false

  constructor(private readonly options: Options) {
    this.policy = Policy.initial(options.kind)
    this.needsOneSlot = options.needsOneSlot
    options.link.beforeSend.push(this.flush)
  }

  /** Calls `resume` once. It must not throw, because the other callers of the batch would get no answer. */
  add<In, Reply extends ScriptReply, A>(
    request: Request<In, Reply, A>,
    resume: (answer: Effect.Effect<A, BackendError>) => void
  ): void {
    const encoding = request.batchEncoding
    // Several locks can have different hash tags, so their request would not stay in order with those for each lock.
    if (encoding === undefined || encoding.size > 1 && this.needsOneSlot) {
      // Earlier requests must arrive first.
      this.flush()
      return this.sendAlone({ request, resume })
    }
    // A batch as a whole either waits for a connection, or does not.
    const fits = this.queue[0]?.request.waitsForConnection === request.waitsForConnection &&
      this.size + encoding.size <= this.policy.maxSize
    if (!fits) this.flush()
    this.queue.push({ request, resume, encoding })
    this.size += encoding.size
    const when = Policy.whenToFlush(this.policy, this.size, encoding.isSlow === true)
    if (when === "now") this.flush()
    else if (this.queue.length === 1) this.options.soon[when](this.flush)
  }

  readonly flush = (): void => {
    const { queue } = this
    if (queue.length === 0) return
    this.queue = []
    this.size = 0
    this.policy = Policy.flushed(this.policy)
    // The requests for one lock or flight have the same hash tag, so they stay in order.
    for (const group of this.needsOneSlot ? groupBy(queue, hashTagOfRequest).values() : [queue]) {
      if (Policy.isWorthBatching(this.policy, group.length)) this.sendBatch(group)
      else for (const pending of group) this.sendAlone(pending)
    }
  }

  private sendAlone(pending: Pending): void {
    const { link, runner } = this.options
    const { batchEncoding, input, isWanted, waitsForConnection, read, script } = pending.request
    const size = batchEncoding?.size ?? 1
    this.policy = Policy.sentAlone(this.policy, size)
    link.start(() => runner.exchange(script, input, read), {
      waitsForConnection,
      isWanted,
      onAnswer: (answer) => {
        this.policy = Policy.ended(this.policy, size)
        pending.resume(answer)
      },
      onFailure: (failure) => {
        this.policy = Policy.ended(this.policy, size)
        fail(pending, failure)
      }
    })
  }

  /** R47 (no retry after a leave): resends a request of a batch with its own script, unless it was given up. */
  private resend(pending: Pending): void {
    if (pending.request.isWanted()) this.sendAlone(pending)
    else fail(pending, Failures.givenUp)
  }

  private sendBatch(queued: ReadonlyArray<Queued>): void {
    const { head, kind, link, runner, script } = this.options
    const size = queued.reduce((sum, { encoding }) => sum + encoding.size, 0)
    /** The requests that are still part of the batch. */
    let members = queued
    let isDelayed = false

    const encode = (): ScriptCall => {
      // R47 (no retry after a leave): a batch that has waited for a connection, or is resent, leaves out the requests
      // that were given up.
      if (isDelayed) members = members.filter((member) => this.keepIfWanted(member))
      const batch = new Batch(head, runner.serverMillis())
      members = members.filter((member) => this.tryWrite(member, batch))
      return [script.keys(batch), script.args(batch)]
    }
    const receive = (raw: unknown, sentAt: number) => {
      const reply = readBatchReply(kind, raw)
      if (reply !== undefined) runner.learn(reply.serverMillis, sentAt, members.map(({ request }) => request.script))
      return { raw, reply }
    }

    this.policy = Policy.sentBatch(this.policy, size)
    link.start(() => runner.evaluate(script, encode, receive), {
      waitsForConnection: queued[0]?.request.waitsForConnection,
      isWanted: () => members.some(({ request }) => request.isWanted()),
      onAnswer: ({ raw, reply }) =>
        this.afterClientHasWritten(() => {
          this.policy = Policy.ended(this.policy, size)
          if (reply === undefined) {
            return members.forEach((member) => fail(member, Failures.unreadable(member.request.script.name, raw)))
          }
          this.policy = Policy.answered(this.policy, reply.isContended)
          members.forEach((member, index) => this.deliver(member, reply, index))
        }),
      onFailure: (failure) => {
        this.policy = Policy.ended(this.policy, size)
        if (!Failures.mayBeForOneKey(failure)) return members.forEach((member) => fail(member, failure))
        // R8 (failure isolation): a key that the server refuses must fail only its own request.
        this.needsOneSlot ||= Failures.needsOneSlot(failure)
        for (const member of members) this.resend(member)
      }
    })
    isDelayed = true
    this.noteUnwrittenBatch()
  }

  // `keepIfWanted` and `tryWrite` resume callers in a microtask, so that none sends a command ahead of the batch.

  private keepIfWanted(member: Queued): boolean {
    if (member.request.isWanted()) return true
    this.options.soon.next(() => fail(member, Failures.givenUp))
    return false
  }

  /** A defect fails only its own request. */
  private tryWrite({ encoding, resume }: Queued, batch: Batch): boolean {
    try {
      encoding.write(batch)
      return true
    } catch (defect) {
      this.options.soon.next(() => resume(Effect.die(defect)))
      return false
    }
  }

  private deliver(member: Queued, { answers, serverMicros }: BatchReply, index: number): void {
    const { encoding, request: { read, script }, resume } = member
    const answer = answers === undefined ? succeeded : answers[index]
    // A client with `stringNumbers` returns the numbers in a list as text.
    const code = toWhole(answer)
    if (code === succeeded) return resume(readOrDie(encoding.readSuccess, serverMicros))
    if (code === resendAlone) return this.resend(member)
    if (typeof answer === "string") {
      return resume(Effect.fail(refusal({ name: script.name, locate: this.options.script.locate }, answer)))
    }
    const reply = script.decode(answer)
    if (Result.isFailure(reply)) fail(member, Failures.unreadable(script.name, answer))
    else resume(readOrDie(read, reply.success))
  }

  private noteUnwrittenBatch(): void {
    if (!this.options.writesLate || this.hasUnwrittenBatch) return
    this.hasUnwrittenBatch = true
    this.options.soon.afterTurn(() => this.hasUnwrittenBatch = false)
  }

  /** Redis should run the unwritten batch while the callers of an answered one continue, and not after that. */
  private afterClientHasWritten(resumeCallers: () => void): void {
    if (this.hasUnwrittenBatch) this.options.soon.afterTurn(resumeCallers)
    else resumeCallers()
  }
}
