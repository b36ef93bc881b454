/** Warns of work that goes on after it should have stopped (G99, a lock outlasts its work). */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { logWarning, quoted } from "../diagnostics/log.js"
import { isLost, lossDetails } from "../lease/leaseMachine.js"
import type { LiveLease } from "../lease/leaseScheduler.js"
import { startAfter } from "../runtime/fibers.js"
import { overrunMillis } from "../timing/limits.js"
import type { BoundLease } from "./holds/holdIndex.js"

/** The last warning about each lease, which can guard many effects. */
const warned = new WeakMap<LiveLease, string>()

/** The signals of the promise jobs that run inside the work under each lease. */
const nestedJobs = new WeakMap<LiveLease, Set<AbortSignal>>()

/** Call the returned function when that job has settled. */
export const noteNestedJob = (outer: LiveLease, signal: AbortSignal): () => void => {
  const signals = nestedJobs.get(outer) ?? new Set()
  nestedJobs.set(outer, signals.add(signal))
  return () => void signals.delete(signal)
}

const likelyCause = (lease: LiveLease): string =>
  [...nestedJobs.get(lease) ?? []].some(({ aborted }) => !aborted)
    ? "A job inside it was not told to stop. Pass the outer job's signal to that call as `{ signal, abortJob: true }`"
    : "The usual causes are uninterruptible code, a slow finalizer, and an ignored signal"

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
      return logWarning(`${message}. ${likelyCause(lease)}`)
    })
    return startAfter(start, millis, warn)
  }
  if (state._tag === "Held") {
    return warnAfter(terms.ttlMillis, `The work under ${keys} was asked to stop, but still holds its lock`)
  }
  return isLost(state)
    ? warnAfter(overrunMillis, `The work under ${keys} is still running although its lock is lost`)
    : undefined
}

/** Without renewal, a lock is often meant to expire while its holder goes on. */
export const wasLeftToExpire = ({ state, terms }: LiveLease): boolean =>
  !terms.renew && isLost(state) && state.reason === "Expired"

/** The loss of a scoped lock stops nothing by itself. Call the returned function when the lock leaves its scope. */
export const warnOfUnnoticedLoss = (start: Edition.Start<never>, bound: BoundLease): () => void => {
  const { env: { engine }, lease } = bound
  let cancel: (() => void) | undefined
  const unwatch = engine.watch(lease, () => {
    const { claims, state } = lease
    if (!isLost(state) || wasLeftToExpire(lease)) return
    const keys = claims.map(({ key }) => key)
    const warn = engine.logLimit.logOrGather(
      "A lock was lost, but its scope is still open",
      keys,
      logWarning(
        `The lock on ${quoted(keys)} is lost (${state.reason}), but its scope is still open, so its work can run ` +
          `beside the next holder. Run that work in \`lock.guard\`, or use \`withLock\`${lossDetails(state)}`
      )
    )
    cancel ??= startAfter(start, overrunMillis, Effect.suspend(() => bound.isLossKnown ? Effect.void : warn))
  })
  return () => {
    unwatch()
    cancel?.()
  }
}
