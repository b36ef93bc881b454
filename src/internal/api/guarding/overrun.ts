/** Warns of work that goes on after it should have stopped (G99, a lock outlasts its work). */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { logWarning, quoted } from "../../diagnostics/log.js"
import { isLost, lossDetails } from "../../lease/leaseMachine.js"
import type { LiveLease } from "../../lease/leaseScheduler.js"
import { startAfter } from "../../runtime/fibers.js"
import { overrunMillis } from "../../timing/limits.js"
import { ttlIs } from "../../util/evidence.js"
import type { BoundLease } from "../holds/holdIndex.js"

/** The last warning about each lease, which can guard many effects. */
const warned = new WeakMap<LiveLease, string>()

const usualCauses = "The usual causes are uninterruptible code, a slow finalizer, and an ignored signal"

/** Call it when the lease has ended or its holder is asked to stop, and the returned function when the work ends. */
export const warnOfOverrun = (
  start: Edition.Start<never>,
  { env: { engine }, lease }: BoundLease
): (() => void) | undefined => {
  const { claims, state, terms } = lease
  const keys = quoted(claims.map(({ key }) => key))
  const warnAfter = (millis: number, message: string) => {
    const warn = Effect.suspend(() => {
      // Closing keeps the key while it waits, and has its own warnings.
      if (warned.get(lease) === message || engine.work.isAwaited(lease)) return Effect.void
      warned.set(lease, message)
      return logWarning(`${message}. ${usualCauses}`)
    })
    return startAfter(start, millis, warn)
  }
  // After `maxHold` the lease is lost by then, which has its own line.
  if (state._tag === "Held" && !state.isOverdue) {
    return warnAfter(terms.ttlMillis, `The work under ${keys} was asked to stop, but still holds its lock`)
  }
  if (!isLost(state)) return undefined
  const ifExpired = state.evidence === undefined ? "" : ` (${ttlIs(terms.ttlMillis)})`
  return warnAfter(overrunMillis, `The work under ${keys} is still running although its lock is lost${ifExpired}`)
}

/** Without renewal, a lock is often meant to expire while its holder goes on. */
export const wasLeftToExpire = ({ state, terms }: LiveLease): boolean =>
  !terms.renew && isLost(state) && state.reason === "Expired" && !state.isClosed

/**
 * A loss cannot close a scope. Call it if no holder is on its way there, and the returned function when the lock leaves
 * its scope.
 */
export const warnOfOpenScope = (
  start: Edition.Start<never>,
  bound: BoundLease,
  hasStoppedHolder: boolean
): (() => void) | undefined => {
  const { env: { engine }, lease: { claims, state } } = bound
  if (!isLost(state)) return undefined
  const keys = claims.map(({ key }) => key)
  const consequence = hasStoppedHolder
    ? "and its holder has stopped for good, but not the other fibers of that scope. If a stream waits for it, put " +
      "`withLock` around the run, or it hangs. Run a worker that must survive a loss as `Singleton.layer`"
    : "so its work can run beside the next holder. Run that work in `lock.guard`, or use `withLock`"
  const warn = engine.logLimit.logOrGather(
    "A lock was lost, but its scope is still open",
    keys,
    logWarning(
      `The lock on ${quoted(keys)} is lost (${state.reason}), but its scope is still open, ${consequence}` +
        lossDetails(state)
    )
  )
  return startAfter(
    start,
    overrunMillis,
    Effect.suspend(() => bound.isLossKnown && !hasStoppedHolder ? Effect.void : warn)
  )
}
