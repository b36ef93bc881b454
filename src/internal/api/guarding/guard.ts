/** Runs an effect while a lease is held, and interrupts it and its forks when the lease ends. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { LockLostError } from "../../../DlockError.js"
import type { Restore } from "../../lease/leaseEngine.js"
import type { LiveLease } from "../../lease/leaseScheduler.js"
import { canInterruptInPlace } from "../../runtime/assumptions.js"
import type { BoundLease } from "../holds/holds.js"
import * as Holds from "../holds/holds.js"
import { keepNames } from "../reporting/errorNames.js"
import { Forks, Interruption } from "./forks.js"
import { warnOfOverrun } from "./overrun.js"

/**
 * Fails if the lease was lost, whatever the effect returned. The lease is checked once more at the end, because an
 * effect that blocks the event loop past the deadline ends before any timer can fire. A caller that can find a loss
 * even later passes `forks`, and stops them itself.
 */
export const guard = <A, E, R>(
  bound: BoundLease,
  effect: Effect.Effect<A, E, R>,
  forks?: Forks
): Effect.Effect<A, E | LockLostError, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.withFiber((fiber) => guardIn(fiber, restore, bound, effect, forks ?? new Forks(bound.lease)))
  )

/**
 * Like `guard`, for a fiber that is in an uninterruptible region already.
 *
 * The effect runs in the caller's own fiber, as with Effect's semaphore. In another fiber it would have other children
 * and references, and could not close the scope that the caller was forked in.
 */
export const guardIn = <A, E, R>(
  fiber: Edition.AnyFiber,
  restore: Restore,
  bound: BoundLease,
  effect: Effect.Effect<A, E, R>,
  forks: Forks
): Effect.Effect<A, E | LockLostError, R> =>
  Effect.flatMap(canInterruptInPlace, (inPlace) => {
    const { env: { engine }, lease } = bound
    const lost = engine.lossOf(lease)
    if (lost !== undefined) {
      bound.isLossKnown = true
      return Effect.fail(lost)
    }
    if (inPlace) forks.running = Edition.Internals.trackForks(fiber)
    const interruption = new Interruption(inPlace ? fiber : undefined)
    const endWork = engine.work.begin(lease)
    let cancelWarning: (() => void) | undefined
    const unwatch = engine.watch(lease, () => {
      bound.isLossKnown = true
      cancelWarning?.()
      cancelWarning = warnOfOverrun(Edition.starter(fiber), bound)
      interruption.interruptWith(forks)
    })
    const body = inPlace
      ? Edition.Internals.followInBatch(fiber, restore(effect), (next) => interruption.moveTo(next))
      : restore(runInFork(bound, effect))
    return Holds.during(fiber, bound, body, (exit, removeHold) => {
      interruption.moveTo(undefined)
      bound.hasWorkFailed = Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause)
      if (Exit.isFailure(exit)) keepNames(exit.cause)
      const lost = engine.lossOf(lease)
      // The work includes the forks, and the lease can be lost while they stop.
      const afterWork = (): Effect.Effect<A, E | LockLostError> => {
        unwatch()
        removeHold()
        cancelWarning?.()
        endWork()
        return lost === undefined ? exit : failWithLoss(exit, lost)
      }
      return lost === undefined
        ? afterWork()
        : Effect.flatMap(Effect.andThen(interruption.withdraw, forks.stop()), afterWork)
    })
  })

/** Whether the fiber runs work under the lease, or was forked by such work. A lock in its scope does not count. */
export const isGuardedBy = (fiber: Edition.AnyFiber, realm: Holds.Realm, lease: LiveLease): boolean =>
  Holds.surroundingsOf(fiber).some(({ encloses, holds }) =>
    lease.claims.some((claim) =>
      holds.find(realm, claim, (hold) => hold.bound.lease === lease && hold.scope === undefined && encloses(hold))
    )
  )

/** The fallback without Effect's internals: races the effect against the loss of the lease. */
const runInFork = <A, E, R>(
  { env: { engine }, lease }: BoundLease,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.raceFirst(effect, Effect.interruptible(Effect.catch(engine.lost(lease), () => Effect.interrupt)))

/** Puts the loss before the effect's own failure. An interruption only shows that the loss has stopped the effect. */
export const failWithLoss = <E>(
  exit: Exit.Exit<unknown, E>,
  lost: LockLostError
): Effect.Effect<never, E | LockLostError> =>
  Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)
    ? Effect.fail(lost)
    : Effect.failCause(Cause.combine(Cause.fail(lost), Edition.withoutInterrupts(exit.cause)))
