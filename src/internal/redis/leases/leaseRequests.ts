/** The requests that take a token into the store and out of it. Each knows its input, and what its answer means. */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../../DlockError.js"
import { defined } from "../../diagnostics/assert.js"
import { nameOf } from "../../port/key.js"
import type { Acquired, AcquireRequest, Claim, Failed, LeaveItem, Left, Store, Target } from "../../port/store.js"
import { isTurnedDown } from "../../port/store.js"
import type { Failure } from "../connection/classify.js"
import * as Lua from "../lua/generated.js"
import type { AnswerOf } from "../lua/script.js"
import type { BatchKind, Terms } from "../sending/batch.js"
import type { BatchRequest, Request } from "../sending/request.js"
import { tooLate } from "../sending/request.js"
import type { Sender } from "../sending/sender.js"
import type { Note } from "./leaseReplies.js"
import { acquiredOf, leftOf, notesOf, targetAt, withoutNotes } from "./leaseReplies.js"
import type { Unanswered } from "./unanswered.js"

/** What these requests need of their store. */
export interface Context {
  readonly sender: Pick<Sender, "send">
  /** Increases each time the connection closes. A command that is answered in its own epoch was sent only once. */
  readonly epoch: () => number
  readonly unanswered: Unanswered
  readonly inbox: string
  readonly commandTimeoutMillis: number
  readonly keysOf: (target: Target) => Lua.LockKeys
  /** R22 (short scripts): continues to settle these locks, because a script has reached its limit of steps. */
  readonly settle: (targets: ReadonlyArray<Target>) => void
  /** Acts on the notes in a reply about these locks. */
  readonly onNotes: (notes: ReadonlyArray<Note>, locks: ReadonlyArray<Target>) => void
}

/** Lists each target once, because a script reads each lock once. Its items refer to their locks by `indexOf`. */
export class DistinctLocks {
  readonly locks: ReadonlyArray<Target>
  /** Absent for a single lock. */
  private readonly indexes: ReadonlyMap<string, number> | undefined

  constructor(targets: ReadonlyArray<Target>) {
    this.locks = targets
    if (targets.length === 1) return
    this.locks = [...new Map(targets.map((target) => [nameOf(target), target])).values()]
    this.indexes = new Map(this.locks.map((target, index) => [nameOf(target), index]))
  }

  indexOf(target: Target): number {
    return this.indexes === undefined ? 0 : defined(this.indexes.get(nameOf(target)), "the target is in the list")
  }
}

// ------------------------------------------------------------------------------------------------------------- acquire

type AcquireInput = Lua.AcquireInput & Lua.AcquireTerms
type AcquireReply = AnswerOf<typeof Lua.acquire>

/** What the two requests that can create a lease have in common. */
abstract class GrantRequest<In> implements Request<In, AcquireReply, Acquired> {
  abstract readonly script: Request<In, AcquireReply>["script"]
  readonly needsServerTime = true
  readonly token: string
  protected readonly first: Claim
  private wasLate = false

  constructor(protected readonly context: Context, protected readonly request: AcquireRequest) {
    this.token = request.token
    this.first = defined(request.claims[0], "a request has a claim")
  }

  isWanted(): boolean {
    return this.request.isWanted()
  }

  onQueued(): void {
    this.request.progress?.onQueued()
  }

  abstract input(serverMillis: number): In

  /** Notes that the request is being sent. Returns the time from which the server refuses it (R3, late requests). */
  protected onSend(serverMillis: number): number {
    const notAfter = serverMillis + this.context.commandTimeoutMillis
    this.request.progress?.onSend()
    this.context.unanswered.sent(this.token, notAfter)
    return notAfter
  }

  read(reply: AcquireReply): Effect.Effect<Acquired, BackendError> {
    const { context, request: { claims }, token } = this
    context.unanswered.answered(token)
    // The server's clock was ahead of our estimate. The acquire created nothing, and its reply corrected the estimate.
    if (reply._tag === "Late") {
      if (this.wasLate) return Effect.fail(tooLate("acquire"))
      this.wasLate = true
      return context.sender.send<In, AcquireReply, Acquired>(this)
    }
    if (reply._tag === "Noted") context.settle(reply.unsettled.map((index) => targetAt(claims, index)))
    const acquired = acquiredOf(reply, claims)
    // R15 (tombstones): the caller does not leave after a refusal, but an earlier copy of this acquire may still
    // arrive. This leave writes the tombstone.
    return isTurnedDown(acquired.answer) && context.unanswered.tombstoneUntil(token) > 0
      ? afterLeaving(context.sender.send(new Leave(context, claims.map((target) => ({ target, token })))), acquired)
      : Effect.succeed(acquired)
  }

  /** An acquire that was not applied needs no tombstone. */
  onFailure({ outcome }: Failure): void {
    if (outcome === "NotApplied") this.context.unanswered.answered(this.token)
  }
}

export class Acquire extends GrantRequest<AcquireInput> implements BatchRequest<AcquireInput, AcquireReply, Acquired> {
  readonly script = Lua.acquire
  readonly batch: BatchKind | undefined
  readonly keys: ReadonlyArray<Lua.LockKeys>
  private readonly claims: ReadonlyArray<Lua.LockClaim>

  constructor(context: Context, request: AcquireRequest) {
    super(context, request)
    const { limit, permits } = this.first
    this.claims = request.claims.map((one) => ({ keys: context.keysOf(one), permits: one.permits, limit: one.limit }))
    this.keys = this.claims.map(({ keys }) => keys)
    // In a batch, all locks of a request have the same terms.
    this.batch = this.claims.every((one) => one.limit === limit && one.permits === permits) ? "locks" : undefined
  }

  /** A retry, or the next slot of a request for several keys, has had its turn. */
  get isNewWork(): boolean {
    return this.request.progress?.wasSent !== true
  }

  input(serverMillis: number): AcquireInput {
    const { claims, context, first, request, token } = this
    return {
      claims,
      token,
      inbox: context.inbox,
      notAfter: this.onSend(serverMillis),
      ttlMillis: request.ttlMillis,
      livenessMillis: request.livenessMillis,
      delayMillis: request.delayMillis,
      wait: request.wait,
      subscribed: request.subscribed,
      metadata: request.metadata,
      fence: request.fence ?? 0,
      isProven: request.isProven ?? false,
      size: claims.length,
      permits: first.permits,
      limit: first.limit
    }
  }

  terms(input: AcquireInput): Terms {
    return Lua.packAcquireTerms(input)
  }

  success(serverMicros: number): Lua.Granted {
    const { claims, fence, ttlMillis } = this.request
    return { _tag: "Granted", remainingMillis: Math.ceil(ttlMillis), fences: claims.map(() => fence || serverMicros) }
  }
}

/** R50 (tickets): acquires a lock by taking over its reservation. */
export class TakeOver extends GrantRequest<Lua.TakeOverInput> {
  readonly script = Lua.takeOver

  constructor(context: Context, request: AcquireRequest, private readonly reservation: string) {
    super(context, request)
  }

  input(serverMillis: number): Lua.TakeOverInput {
    const { context: { inbox, keysOf }, first, request, reservation } = this
    return { ...request, keys: keysOf(first), reservation, inbox, notAfter: this.onSend(serverMillis) }
  }
}

/** Returns a refusal after its token has left. If the leave fails, this fails too, and the engine repeats the leave. */
export const afterLeaving = (
  leave: ReturnType<Store["leave"]>,
  acquired: Acquired
): Effect.Effect<Acquired, BackendError> =>
  Effect.flatMap(leave, (answers) => {
    const failure = answers.find((one) => one._tag === "Failed")
    return failure ? Effect.fail(failure.error) : Effect.succeed(acquired)
  })

// --------------------------------------------------------------------------------------------------------------- leave

type LeaveReply = AnswerOf<typeof Lua.leave>

const wasHolder: Lua.Holder = { _tag: "Holder" }

export class Leave implements BatchRequest<Lua.LeaveInput, LeaveReply, ReadonlyArray<Left | Failed>> {
  readonly script = Lua.leave
  readonly batch: BatchKind | undefined
  readonly token: string
  readonly keys: ReadonlyArray<Lua.LockKeys>
  private readonly distinct: DistinctLocks
  private firstEpoch: number | undefined
  /** The ends of the tombstones that the tokens needed when the leave was last sent. */
  private tombstones: ReadonlyArray<number> = []

  constructor(private readonly context: Context, private readonly items: ReadonlyArray<LeaveItem>) {
    const first = items[0]
    this.distinct = new DistinctLocks(items.map(({ target }) => target))
    this.keys = this.distinct.locks.map(context.keysOf)
    this.token = first?.token ?? ""
    // In a batch, a request takes one token out of different locks, in the same way.
    const isUniform = first !== undefined && this.keys.length === items.length &&
      items.every(({ reserveMillis, token, wasLost }) =>
        token === first.token && reserveMillis === first.reserveMillis && wasLost === first.wasLost
      )
    this.batch = isUniform ? "locks" : undefined
  }

  input(): Lua.LeaveInput {
    const { context: { epoch, inbox, unanswered }, items } = this
    this.firstEpoch ??= epoch()
    this.tombstones = items.map(({ token }) => unanswered.tombstoneUntil(token))
    return {
      locks: this.keys,
      inbox,
      items: items.map(({ reserveMillis = 0, target, token, wasLost = false }, i) => ({
        lock: this.distinct.indexOf(target),
        token,
        tombstoneUntil: reserveMillis > 0 || wasLost ? 0 : this.tombstoneAt(i),
        reserveMillis,
        wasLost: wasLost && reserveMillis === 0
      }))
    }
  }

  private tombstoneAt(index: number): number {
    return defined(this.tombstones[index], "a leave was sent before its answer")
  }

  terms({ items }: Lua.LeaveInput): Terms {
    const { reserveMillis, tombstoneUntil, wasLost } = defined(items[0], "a leave in a batch has an item")
    return Lua.packLeaveTerms({ size: items.length, tombstoneUntil, reserveMillis, wasLost })
  }

  success(): LeaveReply {
    return this.items.map(() => wasHolder)
  }

  read(replies: LeaveReply): ReturnType<Store["leave"]> {
    const { context: { epoch, onNotes, sender, unanswered }, items } = this
    if (replies.length > items.length) onNotes(notesOf(replies), this.distinct.locks)
    // R15 (tombstones): the driver has resent this leave on a new connection, and an unanswered acquire of its token
    // may still arrive on the old one.
    if (items.some(({ token }, i) => unanswered.tombstoneUntil(token) > this.tombstoneAt(i))) return sender.send(this)
    // R45 (loss found on release): an answer on a later connection may belong to a repeated leave, so it does not prove
    // a loss.
    const isSure = epoch() === this.firstEpoch
    return Effect.succeed(withoutNotes(replies).map((reply) => leftOf(reply, isSure)))
  }
}
