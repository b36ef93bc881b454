/**
 * Runs one copy of an effect among all processes.
 *
 *   Standby --granted--> Leading --lease lost, or stop requested: the effect is interrupted--> Standby
 *                           |
 *                           +--the effect has ended, or the caller was interrupted--> done. `hold` reserves the key
 */
import * as Edition from "#edition"
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type { BackendError, InvalidKeyError, LockAcquisitionError } from "../../../DlockError.js"
import { LockLostError } from "../../../DlockError.js"
import type * as Lock from "../../../Lock.js"
import type * as Singleton from "../../../Singleton.js"
import { logWarning, quoted } from "../../diagnostics/log.js"
import { metrics, recordSingletonSuccess } from "../../diagnostics/telemetry.js"
import type { ExpiredOnArrivalStreak } from "../../engine/deadline.js"
import { reconnectBackoff } from "../../engine/limits.js"
import type { Engine, LeaseRequest, Restore } from "../../lease/leaseEngine.js"
import { fenceOf, isToldToStop } from "../../lease/leaseMachine.js"
import type { LiveLease } from "../../lease/leaseScheduler.js"
import { reserveFor } from "../../lease/reservations.js"
import { keepsExpiring, mayHaveRun } from "../../port/errors.js"
import type { Holder } from "../../port/store.js"
import { currentFiber } from "../../runtime/fibers.js"
import { effectOf, outcomeOf } from "../acquire.js"
import { Forks } from "../forks.js"
import { guard } from "../guard.js"
import { LockImpl } from "../handles.js"
import { holdMillis } from "../options.js"
import { unlessReentrant } from "../reentrancy.js"
import { releaseOrLog } from "../release.js"
import type { Env } from "../request.js"
import { lockClaim, requestOf, withRequest } from "../request.js"
import { isLeaderFailure, reportRetries } from "./singletonReports.js"

export const run = <A, E, R>(
  env: Env,
  key: string,
  body: Lock.Body<Lock.Lock, A, E, R>,
  options: Singleton.Options | undefined
): Effect.Effect<A, E | LockAcquisitionError | BackendError | InvalidKeyError, R> =>
  Effect.gen(function*() {
    const hold = holdMillis(options?.hold)
    const leader = yield* leaderRefOf(options?.leader)
    const request = yield* withRequest(requestOf(env, lockClaim(key), options, "wait"), Effect.succeed)
    const watching: typeof request = { ...request, terms: { ...request.terms, onHolder: leader.onHolder } }
    const waitsForever = request.waits && request.waitMillis === Infinity
    const campaign = (
      request: typeof watching,
      hasRun = false,
      expiries = 0
    ): Effect.Effect<A, E | LockAcquisitionError | BackendError, R> => {
      const waitMetrics = makeWaitMetrics(env.engine, key)
      const attempt: ReturnType<typeof lead<A, E, R>> = Effect.catchIf(
        lead(env, request, body, hold, leader, waitMetrics),
        isGrace,
        // No process can hold the key now. The job runs after the grace period instead of being skipped.
        ({ retryAfter }) => Effect.delay(attempt, retryAfter ?? 0)
      )
      // The caller keeps waiting while Redis is down, but not after its layer was closed.
      const retried = waitsForever
        ? Effect.retry(Effect.tapError(attempt, reportRetries(env.engine, key)), {
          schedule: reconnectBackoff,
          while: (error) => isTransient(error) && !env.engine.closed
        })
        : attempt
      return Effect.flatMap(
        Effect.onError(hasRun ? Effect.mapError(retried, mayHaveRun) : retried, waitMetrics.onFailure),
        (ended) => {
          if (ended._tag === "Finished") {
            const { exit } = ended
            if (Exit.isFailure(exit) && isLeaderFailure(waitsForever, hold, exit.cause)) metrics().leaderFailures(1)
            return exit
          }
          const inARow = !request.waits && hasRunOut(ended.reason) ? expiries + 1 : 0
          return inARow < expiriesMax
            ? campaign(request, true, inARow)
            : Effect.fail(keepsExpiring(key, inARow, ended.reason))
        }
      )
    }
    return yield* request.waits ? unlessReentrant(yield* currentFiber, env, watching, campaign) : campaign(watching)
  })

const isGrace = (error: LockAcquisitionError | BackendError): error is LockAcquisitionError =>
  error._tag === "LockAcquisitionError" && error.shutBy === "graceAfterRestart"

const isTransient = (error: LockAcquisitionError | BackendError): boolean =>
  error._tag === "BackendError" && error.reason !== "Refused"

/** A call that does not wait is one tick of a schedule, so it must end even if its job always outlasts the lease. */
const expiriesMax = 3

const hasRunOut = (reason: LockLostError["reason"]): boolean =>
  reason === "Expired" || reason === "Unreachable" || reason === "MaxHold"

/** Counts one wait for the key with its outcome, however many attempts it takes. */
interface WaitMetrics {
  readonly onLease: () => void
  readonly onFailure: (cause: Cause.Cause<unknown>) => Effect.Effect<void>
  readonly onSuccess: Effect.Effect<void>
}

const makeWaitMetrics = ({ scheduler }: Engine, key: string): WaitMetrics => {
  const startedAt = scheduler.now()
  let hasLed = false
  return {
    onLease: () => {
      hasLed = true
      metrics().acquired.lock.Acquired(1)
      metrics().waited((scheduler.now() - startedAt) / 1000)
    },
    onFailure: (cause) => Effect.sync(() => hasLed ? undefined : metrics().acquired.lock[outcomeOf(cause)](1)),
    onSuccess: recordSingletonSuccess(key)
  }
}

/**
 * Acquires the lock, and reserves its key for `hold` at once. A request at the end of the effect could fail, or this
 * process could die before.
 */
const take = (
  engine: Engine,
  request: LeaseRequest<LockAcquisitionError>,
  restore: Restore,
  hold: number,
  streak?: ExpiredOnArrivalStreak
): Effect.Effect<LiveLease, LockAcquisitionError | BackendError> =>
  Effect.flatMap(engine.acquire(request, restore), (lease) => {
    const retry = (streak: ExpiredOnArrivalStreak | undefined) => take(engine, request, restore, hold, streak)
    return hold === 0
      ? Effect.succeed(lease)
      : engine.beforeDelivery({ request, restore, streak }, lease, reserveFor(engine, lease, hold), retry)
  })

/** How a term as leader has ended. After a loss, the effect must start again. */
type TermEnd<A, E> =
  | { readonly _tag: "Finished"; readonly exit: Exit.Exit<A, E> }
  | { readonly _tag: "Lost"; readonly reason: LockLostError["reason"] }

/** Waits for the lock and runs the effect. */
const lead = <A, E, R>(
  env: Env,
  request: LeaseRequest<LockAcquisitionError>,
  body: Lock.Body<Lock.Lock, A, E, R>,
  hold: number,
  leader: LeaderRef,
  waitMetrics: WaitMetrics
): Effect.Effect<TermEnd<A, E>, LockAcquisitionError | BackendError, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.gen(function*() {
      const { engine } = env
      metrics().standby(1)
      const lease = yield* take(engine, request, restore, hold).pipe(
        Effect.ensuring(Effect.sync(() => metrics().standby(-1))),
        Effect.onError(() => leader.clear)
      )
      waitMetrics.onLease()
      const bound = { env, lease }
      leader.onSelf(lease, request.terms.metadata)
      let success: Exit.Exit<A> | undefined
      const effect = Effect.map(effectOf(body, () => new LockImpl(bound)), (value) => {
        // A last step that blocks the event loop can outlast the lease, but the tick's job is done then.
        if (!request.waits && !isToldToStop(lease.state)) success = Exit.succeed(value)
        return value
      })
      const forks = new Forks(lease)
      const exit = yield* Effect.exit(restore(guard(bound, effect, forks)))
      // An effect can release its own lock to step down. Its outcome is decided here, so a later loss does not change
      // it.
      const lost = isToldToStop(lease.state) ? engine.lossOf(lease) : undefined
      // The loss can come just after `guard` has ended.
      if (lost !== undefined) yield* Effect.andThen(forks.stop(), logLoss(lost, exit))
      yield* leader.clear
      // A lost lease has left the store already.
      if (lease.state._tag === "Held") yield* releaseOrLog(bound)
      // SAFETY: `guard` adds only the loss of this lease to the errors of the effect.
      const own = exit as Exit.Exit<A, E>
      const ended: TermEnd<A, E> = lost === undefined || Exit.hasInterrupts(exit)
        ? { _tag: "Finished", exit: own }
        : success === undefined
        ? { _tag: "Lost", reason: lost.reason }
        : { _tag: "Finished", exit: success }
      if (ended._tag === "Finished" && Exit.isSuccess(ended.exit)) yield* waitMetrics.onSuccess
      return ended
    })
  )

/** No caller gets the loss, or what else has failed with it. An effect that steps down has lost nothing. */
const logLoss = ({ keys, reason }: LockLostError, exit: Exit.Exit<unknown, unknown>): Effect.Effect<void> => {
  const details = `${quoted(keys)}, reason ${reason}`
  if (Exit.isFailure(exit) && !Edition.errorsIn(exit.cause).every((error) => error instanceof LockLostError)) {
    return logWarning(`The effect of a singleton failed when its lock was lost: ${details}`, exit.cause)
  }
  return reason === "Released" ? Effect.void : logWarning(`A lock was lost by a singleton: ${details}`)
}

/** Updates the caller's `leader` ref. */
interface LeaderRef {
  readonly onHolder: (holder: Holder | undefined) => void
  readonly onSelf: (lease: LiveLease, metadata: string) => void
  /** Clears the ref when this process neither leads nor waits. */
  readonly clear: Effect.Effect<void>
}

const leaderRefOf = (ref: Singleton.Options["leader"]): Effect.Effect<LeaderRef> =>
  Effect.withFiber((fiber) => {
    const start = Edition.starter<never>(fiber)
    const set = (leader: Option.Option<Singleton.Leader>): void => {
      if (ref !== undefined) start(SubscriptionRef.set(ref, leader))
    }
    return Effect.succeed({
      onHolder: (holder) =>
        set(
          Option.map(Option.fromNullishOr(holder?.shutBy ? undefined : holder), ({ fence, metadata }) => ({
            fencingToken: fence,
            metadata,
            isSelf: false
          }))
        ),
      onSelf: ({ state }, metadata) => set(Option.some({ fencingToken: fenceOf(state), metadata, isSelf: true })),
      clear: ref === undefined ? Effect.void : SubscriptionRef.set(ref, Option.none())
    })
  })
