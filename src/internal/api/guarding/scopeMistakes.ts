/**
 * Tells of a scope that is too short or too long for its lock, or in which nobody would notice a loss. Healthy programs
 * come close to these mistakes, so a warning needs further evidence.
 */
import * as Edition from "#edition"
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { quoted } from "../../diagnostics/log.js"
import { isHeldInProcess } from "../../lease/heldKeys.js"
import type { Claim } from "../../port/store.js"
import { overrunMillis } from "../../timing/limits.js"
import type { BoundLease } from "../holds/holds.js"
import * as Holds from "../holds/holds.js"
import { refusalOf } from "../reporting/spans.js"

const ownScope =
  "Put `Effect.scoped` around that work, inside any fork or finalizer, or use `withLock` or `withPermits`"

/** Nobody may see a detached fiber end, so the log tells of it. In a shutdown, the layer closes before that. */
export const warnOfClosedScope = ({ env: { engine }, lease: { claims } }: BoundLease): void => {
  const details = `${quoted(claims.map(({ key }) => key))}. ${ownScope}`
  const warn = Effect.suspend(() =>
    engine.logLimit.warnOnce("Work was stopped, because its lock's scope closed", details)
  )
  engine.scheduler.options.fork(Effect.delay(warn, overrunMillis))
}

/** For a lease whose scope had closed before the grant. It is a defect, because no retry in that scope can succeed. */
export const refuseClosedScope = (bound: BoundLease): Effect.Effect<never> => {
  warnOfClosedScope(bound)
  return Effect.die(new TypeError(`effect-dlock: a scope that has closed cannot hold a lock. ${ownScope}`))
}

/** A loss may first happen in production, so the first renewal tells that it would stop nothing. */
export const warnIfUnattended = (start: Edition.Start<never>, bound: BoundLease, hasHolder: () => boolean): void => {
  const { env: { engine }, lease, lease: { onRefresh, terms } } = bound
  if (!terms.renew) return
  lease.onRefresh = (answer, now) => {
    onRefresh?.(answer, now)
    // An earlier refresh has another cause, and can come before the program has had the time to use `guard`.
    if (lease.state._tag !== "Held" || now < lease.state.deliveredAt + terms.ttlMillis / 4) return
    lease.onRefresh = onRefresh
    if (bound.watchedBy !== undefined || hasHolder()) return
    start(engine.logLimit.warnOnce(
      "Losing this lock would not stop any work, because its fiber has ended or has left its scope",
      `${quoted(lease.claims.map(({ key }) => key))}. Put \`withLock\` around the work, such as \`Layer.launch\` or ` +
        "the run of a stream, or use `lock.guard` or `lock.lost`"
    ))
  }
}

const oneScopeEach = "Give each attempt its own `Effect.scoped`"

/**
 * Adds to a refusal that the caller's own scope holds the key. Programs rely on such refusals to skip duplicates and to
 * throttle, so only the retry of failed work under a renewed lock gets a warning.
 */
export const explainOwnScope = (
  fiber: Edition.AnyFiber,
  { engine, realm }: BoundLease["env"],
  claims: ReadonlyArray<Claim>,
  cause: Cause.Cause<unknown>
): Effect.Effect<void> => {
  const own = claims.flatMap((claim) => {
    const hold = claim.kind === "lock" && isHeldInProcess(claim) && Holds.inScope(fiber, realm, claim)
    return hold ? [{ key: claim.key, bound: hold.bound }] : []
  })
  if (own.length === 0) return Effect.void
  const [error] = Edition.errorsIn(cause)
  if (!(error instanceof Error) || refusalOf(error) !== "Held") return Effect.void
  const what = claims.length === 1 ? "the key" : `${own.length} of the keys`
  error.message += ` The caller's own scope holds ${what}. ${oneScopeEach}.`
  const retried = own.find(({ bound }) => bound.hasWorkFailed && bound.lease.terms.renew)
  return retried === undefined ? Effect.void : engine.logLimit.warnOnce(
    "The work under a lock failed, and cannot be retried while its own scope holds the key",
    `${quoted([retried.key])}. ${oneScopeEach}, inside \`Effect.retry\``
  )
}
