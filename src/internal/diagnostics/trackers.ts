/** Passes the failures that no caller gets to the program's error trackers, through Effect's `ErrorReporter` (G110). */
import * as Edition from "#edition"
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { LockLostError } from "../../DlockError.js"
import { Thrown } from "./foreignErrors.js"
import { logWarning } from "./log.js"

/** Unlike the log, a tracker gets the original errors, as it does from a route. Interruptions are left out. */
export const sendToTrackers = (
  cause: Cause.Cause<unknown>,
  isLeftOut: (error: unknown) => boolean = () => false
): Effect.Effect<void> => {
  const original = Edition.mapErrors(cause, (error) => error instanceof Thrown ? error.error : error)
  return Effect.catchCause(
    Edition.reportErrors(original, isLeftOut),
    (defect) => logWarning("An error reporter failed", defect)
  )
}

/** This error is how the cancellation of a cron job or a leader reaches its guarded steps. */
export const isLossOf = (key: string) => (error: unknown): boolean =>
  error instanceof LockLostError && error.keys.includes(key)

/**
 * For a cron job or a leader that was cancelled. A promise can stop only by throwing, and libraries have many names for
 * that error. An effect is interrupted instead, so its errors are real.
 */
export const sendAfterCancellation = (key: string, cause: Cause.Cause<unknown>): Effect.Effect<void> =>
  Edition.errorsIn(cause).some((error) => error instanceof Thrown) ? Effect.void : sendToTrackers(cause, isLossOf(key))
