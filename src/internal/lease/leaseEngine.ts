/**
 * Acquires, extends and releases leases. `leaseMachine.ts` decides what each answer means, and `leaseScheduler.ts`
 * keeps a lease alive while its caller holds it.
 *
 * Invariants:
 * - I1: an attempt that ends without a held lease (by an interruption, an error or a defect) leaves the store.
 * - I2: nothing can interrupt a caller between the grant and the finalizer that releases the lease.
 * - I3: a token serves one attempt (R11).
 */
import * as Edition from "#edition"
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { BackendError, LockAcquisitionError, LockLostError } from "../../DlockError.js"
import { assert, defined } from "../assert.js"
import { makeAlarm } from "../engine/alarm.js"
import type { ExpiredOnArrivalStreak } from "../engine/deadline.js"
import { nextStreak, shouldGiveUp, streakAfter } from "../engine/deadline.js"
import { makeFork } from "../helpers.js"
import * as Errors from "../port/errors.js"
import { nameOf } from "../port/key.js"
import type { AcquireAnswer, Acquired, AcquireRequest, Claim, Failed, Left, Store } from "../port/store.js"
import type { Tokens } from "../tokens.js"
import type { HeldLease, LeaseTerms, WaitEnd } from "./leaseMachine.js"
import * as State from "./leaseMachine.js"
import type { LiveLease } from "./leaseScheduler.js"
import { LeaseScheduler, leaveItemsOf, toRefreshItems } from "./leaseScheduler.js"
import type { Leaves, LeavingToken } from "./leaves.js"
import { makeLeaves } from "./leaves.js"

export interface LeaseRequest<E> {
  readonly claims: ReadonlyArray<Claim>
  readonly terms: LeaseTerms
  /** Whether to join the queue if a claim is not free. */
  readonly waits: boolean
  /** How long to stay in the queue. `Infinity` for no limit. The caller always awaits the first answer of the store. */
  readonly waitMillis: number
  /** The error of a caller that the store refuses. */
  readonly refuse: (failed: Arr.NonEmptyReadonlyArray<LockAcquisitionError>) => E
  /** The token of a ticket, for which the store reserves the key (R50). */
  readonly adopts?: string | undefined
}

export type Restore = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>

/** A call that acquires a lease. It can take several attempts, each with its own token. */
export interface AcquireCall<E> {
  readonly request: LeaseRequest<E>
  readonly restore: Restore
  readonly startedAt: number
  readonly streak: ExpiredOnArrivalStreak | undefined
  /** Whether the store answered an earlier attempt. What that attempt acquired may not be released yet. */
  readonly isRepeated?: boolean
}

export class Engine {
  closed = false
  readonly limits: LimitWarnings

  constructor(
    readonly store: Store,
    readonly scheduler: LeaseScheduler,
    readonly leaves: Leaves,
    readonly makeToken: () => string,
    readonly commandTimeoutMillis: number
  ) {
    this.limits = new LimitWarnings(scheduler.options.fork)
  }

  /** Run it in an uninterruptible region, with the `restore` of that region (I2). The caller must release the lease. */
  acquire<E>(
    request: LeaseRequest<E>,
    restore: Restore,
    startedAt?: number
  ): Effect.Effect<LiveLease, E | BackendError> {
    return Effect.suspend(() => this.acquireNow(request, restore, this.scheduler.now(), startedAt))
  }

  /** Like `acquire`, but begins before it returns, which saves a step of the runtime. Run the result at once. */
  acquireNow<E>(
    request: LeaseRequest<E>,
    restore: Restore,
    now: number,
    startedAt = now
  ): Effect.Effect<LiveLease, E | BackendError> {
    const call = { request, restore, startedAt, streak: undefined }
    const { ready } = this.store
    return ready === undefined || request.waits || request.waitMillis < Infinity
      ? this.attempt(call, now)
      : Effect.flatMap(restore(ready(request.claims)), () => this.attempt(call))
  }

  private attempt<E>(call: AcquireCall<E>, sentAt = this.scheduler.now()): Effect.Effect<LiveLease, E | BackendError> {
    const { request, restore, startedAt } = call
    if (this.closed) return Effect.fail(Errors.closed())
    const lease = this.begin(request, startedAt, sentAt)
    const acquired = Effect.map(this.store.acquire(this.toAcquire(request, lease)), (acquired) => {
      const { answer } = acquired
      assert(answer._tag !== "Granted" || answer.fences.length === lease.claims.length, "each claim gets a fence")
      return acquired
    })
    return Effect.matchCauseEffect(restore(acquired), {
      onFailure: (cause) => {
        this.leave(lease)
        return Effect.failCause(call.isRepeated ? Cause.map(cause, Errors.mayHaveRun) : cause)
      },
      onSuccess: ({ answer, formerLimits }) => {
        this.limits.warn(formerLimits)
        const now = this.scheduler.now()
        // A grant that must be extended first can still expire too early, so it does not end the series.
        const streak = streakAfter(call.streak, sentAt, now, answer) ??
          (isTooShort(request, answer) ? call.streak : undefined)
        return this.onAnswer(streak === call.streak ? call : { ...call, streak }, lease, answer, now)
      }
    })
  }

  private retry<E>(call: AcquireCall<E>): Effect.Effect<LiveLease, E | BackendError> {
    const next = Effect.suspend(() => this.attempt({ ...call, isRepeated: true }))
    const { ttlMillis } = call.request.terms
    return retryOrGiveUp(this.scheduler, call.streak, ttlMillis, "the round trip to Redis", next)
  }

  /**
   * Registers an attempt. A message about the token can arrive before the answer to its request, so this comes before
   * that is sent (R30).
   */
  private begin<E>({ claims, terms, waitMillis }: LeaseRequest<E>, startedAt: number, requestedAt: number): LiveLease {
    return this.scheduler.begin({
      token: this.makeToken(),
      claims,
      terms,
      waitUntil: startedAt + waitMillis,
      requestedAt
    })
  }

  private toAcquire<E>({ adopts, claims, terms, waits }: LeaseRequest<E>, { token }: LiveLease): AcquireRequest {
    return {
      token,
      claims,
      ttlMillis: terms.ttlMillis,
      livenessMillis: State.livenessMillis(terms.ttlMillis),
      delayMillis: terms.delayMillis,
      wait: waits,
      subscribed: this.scheduler.subscribed,
      metadata: terms.metadata,
      adopts
    }
  }

  private onAnswer<E>(
    call: AcquireCall<E>,
    lease: LiveLease,
    answer: AcquireAnswer,
    now: number
  ): Effect.Effect<LiveLease, E | BackendError> {
    const { request, startedAt } = call
    const sentAt = lease.requestedAt
    if (lease.state._tag === "Ended") {
      // R15: the service was closed meanwhile. Redis may have run the leave before the acquire, so the token leaves
      // again.
      this.leaves.leaveLater(this.scheduler.leavingTokensOf(lease))
      return Effect.fail(Errors.closed())
    }
    switch (answer._tag) {
      case "Granted": {
        const { fences, remainingMillis } = answer
        this.scheduler.apply(lease, { _tag: "Granted", sentAt, remainingMillis, fences }, now)
        return isTooShort(request, answer) ? this.extendFirst(call, lease) : this.deliverOrRetry(call, lease, now)
      }
      case "Waiting":
        this.scheduler.apply(lease, { _tag: "Queued", sentAt, answer }, now)
        return this.wait(call, lease)
      case "Refused":
        this.scheduler.apply(lease, { _tag: "Forgotten" })
        return Effect.fail(
          request.refuse(Arr.map(answer.blockers, ({ holder, key }) => {
            const reason = now < lease.waitUntil ? "Held" : "Timeout"
            return Errors.notAcquired(key, reason, this.since(startedAt), holder)
          }))
        )
      case "Gone":
        this.leave(lease)
        return this.retry(call)
    }
  }

  private wait<E>(call: AcquireCall<E>, lease: LiveLease): Effect.Effect<LiveLease, E | BackendError> {
    // A Deferred or a finalizer would keep some KB of each wait in memory after its end.
    const waited = Edition.callback<void>((resume) => {
      // V8 creates a function in the old generation if it is assigned to a field directly.
      const wake = () => resume(Effect.void)
      if (lease.state._tag === "Waiting") lease.wake = wake
      else wake()
    })
    return Effect.matchCauseEffect(call.restore(waited), {
      onSuccess: () => {
        const { state } = lease
        return state._tag === "Ended" && state.waitEnd
          ? this.onWaitEnd(call, state.waitEnd)
          : this.deliverOrRetry(call, lease)
      },
      onFailure: (cause) => {
        this.leave(lease)
        return Effect.failCause(cause)
      }
    })
  }

  private onWaitEnd<E>(call: AcquireCall<E>, end: WaitEnd): Effect.Effect<LiveLease, E | BackendError> {
    const { request, startedAt } = call
    const { key, permits } = defined(request.claims[0], "a request that waits has one claim")
    switch (end._tag) {
      case "Gone":
        return this.retry(call)
      case "Timeout":
        return Effect.fail(
          request.refuse([Errors.notAcquired(key, "Timeout", this.since(startedAt), end.holder)])
        )
      case "OverLimit":
        return Effect.fail(request.refuse([Errors.overLimit(key, end.limit, permits, this.since(startedAt))]))
      case "BackendError":
        // The store may have granted the lease meanwhile.
        return Effect.fail(Errors.mayHaveRun(end))
    }
  }

  private since(startedAt: number): Duration.Duration {
    return Duration.millis(Math.max(0, Math.round(this.scheduler.now() - startedAt)))
  }

  // --------------------------------------------------------------------------------------------------- handing it over

  /** Gives the lease to its caller, if it is still held. It can have expired during a late answer or a pause. */
  deliverToCaller(lease: LiveLease, now = this.scheduler.now()): LiveLease | undefined {
    if (!this.scheduler.isHeld(lease, now)) return undefined
    if (!lease.terms.renew) this.scheduler.apply(lease, { _tag: "Delivered" }, now)
    return lease
  }

  private deliverOrRetry<E>(
    call: AcquireCall<E>,
    lease: LiveLease,
    now?: number
  ): Effect.Effect<LiveLease, E | BackendError> {
    return this.deliverToCaller(lease, now) ? Effect.succeed(lease) : this.retry(call)
  }

  /**
   * The store can grant a waiter less than a ttl. A lease that will not be renewed is extended to a whole ttl first.
   */
  private extendFirst<E>(call: AcquireCall<E>, lease: LiveLease): Effect.Effect<LiveLease, E | BackendError> {
    const extended = Effect.map(this.extend(lease, call.request.terms.ttlMillis), () => this.deliverToCaller(lease))
    return this.beforeDelivery(
      call,
      lease,
      extended,
      (streak) => Effect.suspend(() => this.attempt({ ...call, streak, isRepeated: true }))
    )
  }

  /**
   * Runs `prepare` on a granted lease before its caller gets it. If `prepare` fails, the lease is released. If the
   * lease was lost, `again` runs.
   */
  beforeDelivery<E>(
    { streak, request: { terms }, restore }: Pick<AcquireCall<E>, "streak" | "request" | "restore">,
    lease: LiveLease,
    prepare: Effect.Effect<void, LockLostError | BackendError>,
    retry: (streak: ExpiredOnArrivalStreak | undefined) => Effect.Effect<LiveLease, E | BackendError>
  ): Effect.Effect<LiveLease, E | BackendError> {
    return restore(Effect.as(Effect.mapError(prepare, Errors.mayHaveRun), lease)).pipe(
      Effect.onError(() => Effect.sync(() => this.leave(lease))),
      Effect.catchTag("LockLostError", () => {
        const next = streakAfterLoss(streak, [lease], lease.requestedAt, this.scheduler.now())
        return retryOrGiveUp(this.scheduler, next, terms.ttlMillis, "taking and extending it", retry(next))
      })
    )
  }

  // -------------------------------------------------------------------------------------------------- while it is held

  /** Extends the lease to `ttlMillis` from now. */
  extend(lease: LiveLease, ttlMillis: number): Effect.Effect<void, LockLostError | BackendError> {
    return this.extendAll([lease], ttlMillis)
  }

  /** Extends several leases with one command. */
  extendAll(leases: ReadonlyArray<LiveLease>, ttlMillis: number): Effect.Effect<void, LockLostError | BackendError> {
    const remaining = Effect.forEach(leases, (lease) => this.remaining(lease), { discard: true })
    return Effect.flatMap(remaining, () => {
      const sentAt = this.scheduler.now()
      for (const lease of leases) this.scheduler.apply(lease, { _tag: "Extending", requestedMillis: ttlMillis })
      const items = leases.flatMap((lease) => toRefreshItems(lease, ttlMillis))
      return Effect.flatMap(
        this.store.refresh({ items, subscribed: this.scheduler.subscribed }),
        (answer): Effect.Effect<void, LockLostError | BackendError> => {
          this.scheduler.answerAll(leases.map((lease) => ({ lease, requestedMillis: ttlMillis })), sentAt, answer)
          return Effect.andThen(Errors.failureOf(answer), remaining)
        }
      )
    })
  }

  /** Lowers the permits of a held lease without releasing it in between. */
  lower(lease: LiveLease, permits: number): Effect.Effect<void, LockLostError | BackendError> {
    const lowered = Effect.flatMap(this.remaining(lease), () => {
      const sentAt = this.scheduler.now()
      const lowered = leaveItemsOf(lease).map(({ target, token }) => this.store.lower(target, token, permits))
      return Effect.flatMap(Effect.all(lowered), (answers) => {
        // This command does not extend the lease, so it requests 0 ms.
        this.scheduler.answerAll([{ lease, requestedMillis: 0 }], sentAt, answers)
        return Effect.andThen(Errors.failureOf(answers), Effect.asVoid(this.remaining(lease)))
      })
    })
    return Effect.mapError(lowered, Errors.withConsequence("others may have entered"))
  }

  /** The error for a lease that ended, or whose holder was asked to stop. Reads the clock, not timers (R23). */
  lossOf(lease: LiveLease): LockLostError | undefined {
    this.scheduler.isHeld(lease)
    const { state } = lease
    if (state._tag === "Held" && state.isStopRequested) {
      return State.lostError(lease, { fences: state.fences, reason: "Revoked" })
    }
    return state._tag === "Ended" ? State.lostError(lease, state) : undefined
  }

  /** The milliseconds that are left by the local deadline. */
  remaining(lease: LiveLease): Effect.Effect<number, LockLostError> {
    return Effect.suspend(() => {
      const lost = this.lossOf(lease)
      if (lost !== undefined) return Effect.fail(lost)
      const { state } = lease
      return Effect.succeed(state._tag === "Held" ? Math.max(0, state.deadline.at - this.scheduler.now()) : 0)
    })
  }

  /**
   * Calls back once when the lease ends or its holder is asked to stop. Calls back at once if that has happened.
   * Returns a function that removes the callback.
   */
  onEnd(lease: LiveLease, callback: () => void): () => void {
    const { state } = lease
    if (state._tag === "Ended" || (state._tag === "Held" && state.isStopRequested)) {
      callback()
      return () => {}
    }
    const watchers = lease.watchers ??= new Set()
    watchers.add(callback)
    return () => void watchers.delete(callback)
  }

  /** Suspends until the lease has ended, then fails. */
  lost(lease: LiveLease): Effect.Effect<never, LockLostError> {
    const ended = Edition.callback<void>((resume) => {
      const unwatch = this.onEnd(lease, () => resume(Effect.void))
      return Effect.sync(unwatch)
    })
    // The lease has ended by then, so `remaining` fails.
    const fails = Effect.andThen(this.remaining(lease), Effect.never)
    return Effect.andThen(Effect.andThen(this.remaining(lease), ended), fails)
  }

  // ----------------------------------------------------------------------------------------------------------- its end

  /** Run it uninterruptibly. Idempotent. Fails for a lost lease, which left the store when it was lost. */
  release(lease: LiveLease): Effect.Effect<void, LockLostError | BackendError> {
    return Effect.suspend(() => this.releaseNow(lease, Effect.void, Effect.fail))
  }

  /**
   * Like `release`, but begins before it returns, and continues with `released` or `onFailure`. That saves steps of the
   * runtime. Run the result at once.
   */
  releaseNow<A, E>(
    lease: LiveLease,
    released: Effect.Effect<A, E>,
    onFailure: (error: LockLostError | BackendError) => Effect.Effect<A, E>
  ): Effect.Effect<A, E> {
    const now = this.scheduler.now()
    // R23: the lease may have expired although no timer has fired yet.
    this.scheduler.isHeld(lease, now)
    const { state } = lease
    if (state._tag !== "Held") return State.isLost(state) ? onFailure(State.lostError(lease, state)) : released
    // The lease ends now, so `close` no longer finds it, although its leave has not been sent yet.
    const { leaves } = this
    leaves.beginRelease()
    this.scheduler.apply(lease, { _tag: "Released" }, now)
    const tokens = this.scheduler.leavingTokensOf(lease, now)
    const confirm = (answer?: ReturnType<Store["leave"]>) =>
      this.confirmRelease(lease, state, tokens, answer).pipe(
        Effect.ensuring(Effect.sync(() => leaves.endRelease())),
        Effect.matchEffect({ onFailure, onSuccess: () => released })
      )
    if (state.reservedUntil > -Infinity) return confirm()
    // Nearly all releases succeed at once, so only the others prepare a repetition.
    return Effect.matchCauseEffect(this.store.leave(tokens), {
      onFailure: (cause) => confirm(Effect.failCause(cause)),
      onSuccess: (answers) => {
        if (!answers.every(wasHolder)) return confirm(Effect.succeed(answers))
        leaves.confirm(tokens)
        leaves.endRelease()
        return released
      }
    })
  }

  /** Takes a released lease out of the store. `answer` is that of the first request, if it was sent before. */
  private confirmRelease(
    lease: LiveLease,
    { deadline, fences }: HeldLease,
    tokens: ReadonlyArray<LeavingToken>,
    answer?: ReturnType<Store["leave"]>
  ): Effect.Effect<void, LockLostError | BackendError> {
    // The request is repeated in the background, so the lock is released even if this attempt was never sent.
    return Effect.matchEffect(this.leaves.leaveNow(tokens, answer), {
      onFailure: (error) => Effect.fail(Errors.mayHaveRun(error)),
      onSuccess: (isKnown) => {
        if (isKnown || this.scheduler.now() >= deadline.at) return Effect.void
        // R45: the store did not know the lease although it had not expired, so it was lost before.
        this.scheduler.apply(lease, { _tag: "FoundLost" })
        return Effect.fail(State.lostError(lease, { fences, reason: "Superseded" }))
      }
    })
  }

  /** I1: takes the tokens of an attempt out of the store, in the background. Their renewals stop first (R16). */
  leave(lease: LiveLease): void {
    this.scheduler.apply(lease, { _tag: "CallerLeft" })
  }

  /** Releases all leases and ends all waits of this process. */
  close(): void {
    this.closed = true
    for (const lease of this.scheduler.leases.values()) this.scheduler.apply(lease, { _tag: "Closed" })
    this.scheduler.setSubscribed(false)
  }
}

/** Whether a lease that will not be renewed was granted for less than its ttl. */
const isTooShort = ({ terms }: LeaseRequest<unknown>, answer: AcquireAnswer): boolean =>
  !terms.renew && answer._tag === "Granted" && answer.remainingMillis < terms.ttlMillis

const wasHolder = (answer: Left | Failed): boolean => answer._tag === "Left" && answer.was === "Holder"

/** Builds an engine on a store. Its background work ends with the scope. */
export const make = (options: {
  readonly store: Store
  readonly commandTimeout: Duration.Duration
  readonly tokens: Tokens
}): Effect.Effect<Engine, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { store, tokens } = options
    const commandTimeoutMillis = Duration.toMillis(options.commandTimeout)
    const fork = yield* makeFork
    const leaves = yield* makeLeaves({
      store,
      refreshWaiters: (targets) => scheduler.refreshWaiters(targets),
      fork
    })
    const clock = yield* Effect.clockWith(Effect.succeed)
    const scheduler: LeaseScheduler = new LeaseScheduler({
      store,
      clock,
      commandTimeoutMillis,
      fork,
      leaves,
      isOwnToken: tokens.isOwn
    })
    scheduler.alarm = yield* makeAlarm(() => scheduler.tick())
    yield* store.inbox.readBy((message) => scheduler.onMessage(message))
    const engine = new Engine(store, scheduler, leaves, tokens.make, commandTimeoutMillis)
    yield* Effect.addFinalizer(() => Effect.sync(() => engine.close()))
    return engine
  })

// --------------------------------------------------------------------------------------------- keys that stay reserved

/**
 * Has the store reserve the keys for `millis` from now, even if the lease is released earlier or this process dies. The
 * lease must last that long for it, so it may be extended.
 */
export const reserveFor = (
  engine: Engine,
  lease: LiveLease,
  millis: number
): Effect.Effect<void, LockLostError | BackendError> =>
  Effect.flatMap(engine.remaining(lease), (left) => {
    const at = engine.scheduler.now() + millis
    const extended = left < millis ? engine.extend(lease, millis) : Effect.void
    return Effect.flatMap(extended, () => {
      engine.scheduler.apply(lease, { _tag: "Reserved", at })
      return Effect.asVoid(engine.remaining(lease))
    })
  })

/**
 * R50: releases the lease and reserves its key for a whole ttl, until another process adopts the token. If the key
 * cannot be reserved, the lease stays held. If the release fails, there is no ticket, so the reservation ends too.
 */
export const releaseForTicket = (
  engine: Engine,
  lease: LiveLease
): Effect.Effect<void, LockLostError | BackendError> => {
  if (engine.store.refusesTickets) return Effect.fail(Errors.noTickets())
  const reserved = reserveFor(engine, lease, lease.terms.ttlMillis)
  const released = Effect.mapError(engine.release(lease), (error) => {
    if (error._tag === "LockLostError") return error
    engine.leaves.endReservation(lease.token)
    return Errors.withConsequence("the lock is released, and there is no ticket")(error)
  })
  return Effect.andThen(Effect.mapError(reserved, Errors.withConsequence("the lock is still held")), released)
}

// ---------------------------------------------------------------------------------- leases shorter than the round trip

/**
 * Continues the series of leases that ended too early, after one of `leases` was lost before its caller got it. A lease
 * that was renewed before says nothing about the ttl.
 */
export const streakAfterLoss = (
  before: ExpiredOnArrivalStreak | undefined,
  leases: ReadonlyArray<LiveLease>,
  beganAt: number,
  now: number
): ExpiredOnArrivalStreak | undefined =>
  nextStreak(before, leases.some(({ state }) => state._tag === "Ended" && state.wasTooShort), beganAt, now)

/** Runs `again`, unless every lease for the last `commandTimeout` has expired before its caller could use it. */
export const retryOrGiveUp = <A, E>(
  scheduler: LeaseScheduler,
  streak: ExpiredOnArrivalStreak | undefined,
  ttlMillis: number,
  what: string,
  retry: Effect.Effect<A, E | BackendError>
): Effect.Effect<A, E | BackendError> =>
  Effect.suspend(() =>
    shouldGiveUp(streak, scheduler.now(), scheduler.options.commandTimeoutMillis)
      ? Effect.fail(Errors.ttlTooShort(ttlMillis, what, streak.tookMillis))
      : retry
  )

// ---------------------------------------------------------------------------------------------------- different limits

/** Logs that processes use a semaphore with different numbers of permits (R12). */
class LimitWarnings {
  private readonly warned = new Set<string>()

  constructor(readonly fork: (effect: Effect.Effect<void>) => void) {}

  /** Logs once for each semaphore, not at every acquire. */
  warn(formerLimits: Acquired["formerLimits"]): void {
    for (const { claim, limit } of formerLimits) {
      const name = nameOf(claim)
      if (this.warned.has(name)) continue
      this.warned.add(name)
      this.fork(
        Effect.logWarning(
          `The semaphore "${claim.key}" is used with ${claim.limit} permits here and with ${limit} elsewhere. ` +
            "The latest request sets the limit. Configure the same number in all processes"
        ).pipe(Effect.annotateLogs({ package: "effect-dlock" }))
      )
    }
  }
}
