/** Releases a lease after its work, and decides who waits for that. Run all of this uninterruptibly. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type { BackendError, LockLostError } from "../../../DlockError.js"
import { messageOf } from "../../diagnostics/foreignErrors.js"
import { logWarning, quoted } from "../../diagnostics/log.js"
import { metrics } from "../../diagnostics/telemetry.js"
import { amend } from "../../port/errors.js"
import type { BoundLease, Hold } from "../holds/holds.js"
import * as Holds from "../holds/holds.js"
import * as LostHolds from "../holds/lostHolds.js"
import { EndsByRelease } from "../reporting/spans.js"
import type { Forks } from "./forks.js"
import { failWithLoss } from "./guard.js"
import { wasLeftToExpire } from "./overrun.js"

type ReleaseError = LockLostError | BackendError

/**
 * Releases, and waits for the store until a lock around the fiber is lost. From then on the wait would hold up the
 * finalizers that stop that lock's work (R63, inner releases). `closing` is the hold whose scope the fiber closes.
 */
export const release = (
  fiber: Edition.AnyFiber,
  bound: BoundLease,
  closing?: Hold
): Effect.Effect<void, ReleaseError> => {
  const { env: { engine }, lease } = bound
  if (!Holds.mayBeInsideAny(fiber) || !engine.scheduler.isHeld(lease)) return engine.release(lease)
  return Edition.callback<void, ReleaseError>((resume) => {
    let isAwaited = true
    const releasing = engine.startRelease(
      fiber,
      lease,
      (error) => isAwaited ? Effect.fail(error) : logFailure(bound, error)
    )
    if (Edition.hasEnded(releasing)) return void releasing.addObserver(resume)
    const stopsWork = ({ bound, scope }: Hold, lostAt: number): boolean => {
      const isGuarded = scope === undefined
      // A scope that takes further locks after a loss is not stopping.
      const isNewLoss = lostAt > lease.requestedAt
      // Outside `guard`, a scope that relies on it goes on.
      const isScopeStopping = closing !== undefined || bound.watchedBy !== "guard"
      return isGuarded || (isNewLoss && isScopeStopping)
    }
    const interests = () =>
      Holds.surroundingsOf(fiber, closing).map(({ encloses, holds }): LostHolds.Interest => ({
        holds,
        matters: (hold, lostAt) => encloses(hold) && stopsWork(hold, lostAt)
      }))
    const unwatch = LostHolds.onLoss(interests, () => {
      isAwaited = false
      engine.backgroundReleases.add(lease.claims, releasing)
      resume(Effect.void)
    })
    releasing.addObserver((exit) => {
      unwatch()
      if (isAwaited) resume(exit)
    })
  })
}

/**
 * R45 (loss found on release): if the release shows that the lease was lost before, the call fails, even if its effect
 * succeeded.
 */
export const releaseAfter = <A, E>(
  fiber: Edition.AnyFiber,
  bound: BoundLease,
  exit: Exit.Exit<A, E>,
  forks: Forks
): Effect.Effect<A, E | LockLostError> => {
  const { lease } = bound
  // `guardIn` has already reported a loss that was known before.
  if (lease.state._tag !== "Held") return exit
  if (!lease.terms.awaitRelease) return Effect.andThen(releaseOrLog(bound), exit)
  return Effect.matchEffect(release(fiber, bound), {
    onSuccess: () => exit,
    onFailure: (error) =>
      error._tag === "BackendError"
        ? Effect.andThen(logFailure(bound, error), exit)
        : Effect.andThen(forks.stop(), failWithLoss(exit, error))
  })
}

/** Releases where no caller can get a failure. */
export const releaseOrLog = (bound: BoundLease): Effect.Effect<void> =>
  releaseOr(bound, (error) => logFailure(bound, error))

/** Releases at the end of a scope. Fails with a loss of which the program has not heard, unless `isReported`. */
export const releaseAtClose = (hold: Hold, isReported: boolean): Effect.Effect<void, LockLostError> => {
  const { bound, bound: { env: { engine }, lease } } = hold
  // No guard can have seen a loss that only the release reveals.
  const wasHeld = engine.scheduler.isHeld(lease)
  return releaseOr(bound, (error) => {
    if (error._tag === "BackendError") return logFailure(bound, error)
    if (isReported || (bound.isLossKnown && !wasHeld)) return Effect.void
    // A layer often closes just before the scope around it, after all work.
    const isClosed = lease.state._tag === "Ended" && lease.state.isClosed
    if (isClosed || wasLeftToExpire(lease)) return logFailure(bound, error)
    // A stream of Effect 3 can drop the failure of a finalizer, so it is logged too. A promise handle always rejects.
    return Effect.flatMap(
      EndsByRelease,
      (isHandle) => Effect.andThen(isHandle ? Effect.void : logFailure(bound, error), Effect.fail(error))
    )
  }, hold)
}

/** `onFailure` gets what is known when the call returns. Later failures are logged. */
const releaseOr = <E>(
  bound: BoundLease,
  onFailure: (error: ReleaseError) => Effect.Effect<void, E>,
  closing?: Hold
): Effect.Effect<void, E> =>
  bound.lease.terms.awaitRelease || bound.lease.state._tag !== "Held"
    ? Effect.withFiber((fiber) => Effect.catch(release(fiber, bound, closing), onFailure))
    : bound.env.engine.releaseInBackground(bound.lease, (error) => logFailure(bound, error))

/** If Redis has not confirmed a release, the engine repeats it until it closes, and the lease expires anyway. */
const logFailure = ({ env: { engine }, lease }: BoundLease, error: ReleaseError): Effect.Effect<void> => {
  const keys = lease.claims.map(({ key }) => key)
  const warn = (subject: string, details: string, cause?: ReleaseError) =>
    engine.logLimit.logOrGather(subject, keys, logWarning(`${subject}${details}`, cause))
  if (error._tag === "LockLostError") return warn("A lock was lost before its scope closed", "", error)
  metrics().releaseFailures(1)
  return engine.closed
    ? warn(
      "A lock was not released before its layer closed, and may stay until its lease ends",
      `: ${quoted(keys)}: ${messageOf(error.cause)}`
    )
    : warn(
      "A lock was not released at once; trying again in the background",
      `: ${quoted(keys)}`,
      amend(error, { operation: "release" })
    )
}
