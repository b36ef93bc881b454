/**
 * The part of the flight machine that concerns one caller: whether it came in time for an outcome (R32, no outdated
 * outcomes; R55, read your writes). These are pure functions of the caller, and of a state or an outcome.
 *
 * A caller has two ways to prove that it came before an event:
 *
 * - Within this process: it came before a command was sent whose answer shows that the event had not happened yet. For
 *   the end of a job, that is its local time. For a `forget` it is its number, because a test clock can stand still.
 * - Across processes: when it came, the server's clock had certainly not reached the time of the event.
 */
import type { JoinRequest } from "../port/flightStore.js"
import type { Caller, CallerTerms } from "./caller.js"
import type { FlightState, SharedOutcome } from "./flightMachine.js"
import { isFailure } from "./payload.js"

/**
 * Whether a call would rather fail than get an outcome that may have been forgotten. Calls that use no cache, or that
 * run without the store, get the outcome of their own process's job while the store is down.
 */
export const needsAdmission = ({ keepMillis, runsAlone }: CallerTerms): boolean => keepMillis > 0 && !runsAlone

/**
 * Whether the caller can have the outcome of this process's job, even if that was forgotten. A push that has its role
 * has been promised that outcome.
 */
const isAdmitted = ({ number, role }: Caller, admittedCalls: number): boolean =>
  number <= admittedCalls || role?.is !== undefined

/** Whether the caller can have the outcome of this process's job only if the store says so. */
export const awaitsStore = (caller: Caller, admittedCalls: number): boolean =>
  needsAdmission(caller.terms) && !isAdmitted(caller, admittedCalls)

/** Whether a `push` can be promised the outcome of the job that runs now. */
export const mayFollow = (caller: Caller, state: FlightState): boolean => {
  switch (state._tag) {
    case "Alone":
      return true
    case "Leading":
      return !awaitsStore(caller, state.run.admittedCalls)
    case "Following":
      return caller.arrivedAt <= state.knownRunningAt
    default:
      return false
  }
}

/** Whether the caller may see the parts of the job that runs now, which it may not if that was forgotten before. */
export const mayView = (caller: Caller, state: FlightState): boolean =>
  state._tag === "Leading" ? isAdmitted(caller, state.run.admittedCalls) : mayFollow(caller, state)

/**
 * What the caller takes from the cache. After a second rejection it takes nothing, so that it cannot be kept rejecting
 * one outcome after the other (R58, rejections).
 */
export const lookupOf = (
  { rejected, terms: { acceptsFailure, keepMillis } }: Caller
): Pick<JoinRequest, "acceptsFailure" | "keepMillis" | "rejects"> => ({
  keepMillis: rejected.length < 2 ? keepMillis : 0,
  acceptsFailure,
  rejects: rejected[0]
})

/** `serverMillisAtMost` gives the latest time that the server's clock can have shown at a local time. */
const mayHave = (
  caller: Caller,
  { cached, admittedCalls, finishedAt, forgottenAt, knownRunningAt, payload }: SharedOutcome,
  now: number,
  serverMillisAtMost: (localMillis: number) => number
): boolean => {
  // A time that the server's clock cannot have reached means that the clock has jumped, and then it proves nothing.
  const cameBefore = (serverMillis: number) =>
    serverMillisAtMost(caller.arrivedAt) <= serverMillis && serverMillis <= serverMillisAtMost(now)
  if (caller.arrivedAt > knownRunningAt && !cameBefore(finishedAt)) return false
  if (cached !== undefined) {
    // The cache was read for the flight's first caller.
    const { acceptsFailure, keepMillis, rejects } = lookupOf(caller)
    return keepMillis >= cached.maxAgeMillis && cached.run !== rejects && (acceptsFailure || !isFailure(payload))
  }
  if (forgottenAt === undefined || isAdmitted(caller, admittedCalls)) return true
  return forgottenAt === "unknown" ? !needsAdmission(caller.terms) : cameBefore(forgottenAt)
}

/** What a flight has learned about the order of its calls and the store's events. */
export interface History {
  /** When another server last took over while the flight was live. */
  readonly serverChangedAt: number
  /** The calls up to this number came before a cancellation that it may get (R90, cancellations). */
  readonly earlierCalls: number
}

/** More than the error in what a process knows of a server's clock. */
const clockErrorMillis = 1_000

/** Which callers of a flight may have its outcome. `serverMillisAtMost` is as in `mayHave`. */
export const admission = (
  { earlierCalls, serverChangedAt }: History,
  outcome: SharedOutcome,
  now: number,
  serverMillisAtMost: (localMillis: number) => number
): (caller: Caller) => boolean => {
  // R32 (no outdated outcomes): the clock of a new server cannot date what happened on the former one.
  const onSameServer = (localMillis: number): number =>
    Math.min(localMillis, outcome.knownRunningAt) < serverChangedAt ? Infinity : serverMillisAtMost(localMillis)

  const wasCancelled = ({ arrivedAt, number }: Caller): boolean => {
    if (!outcome.isCancelled || number > earlierCalls) return false
    // R90 (cancellations): a new server may have lost the join, and still have a cancellation from before it.
    return arrivedAt >= serverChangedAt || serverMillisAtMost(arrivedAt) <= outcome.finishedAt + clockErrorMillis
  }

  return (caller) => wasCancelled(caller) || mayHave(caller, outcome, now, onSameServer)
}
