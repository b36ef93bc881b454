/** Makes an error name the function that the user called, and not the command of the store that failed. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { BackendError } from "../../DlockError.js"
import { metrics } from "../diagnostics/telemetry.js"
import { amend } from "../port/errors.js"
import { showFrames } from "./callSite.js"

/**
 * The commands of a store. An error that names one of these gets the name of the public function instead. Any other
 * name comes from a call inside the caller's own effect.
 */
const storeCommands: ReadonlySet<string> = new Set([
  ...["acquire", "takeOver", "refresh", "leave", "lower", "raise", "revoke", "look"],
  ...["join", "refreshFlights", "finish", "refuse", "leaveFlight", "fetch", "fetchCached", "dropKept", "lookFlight"]
])

export const renameError = (error: BackendError, operation: string): BackendError =>
  storeCommands.has(error.operation) ? amend(error, { operation }) : error

/**
 * For a function that is built on another public one. Only the message changes, because programs may compare
 * `operation`.
 */
export const renameInMessage = (error: unknown, name: string): void => {
  if (error instanceof BackendError) {
    error.message = error.message.replace(`${error.operation} failed`, `${name} failed`)
  }
}

/** Names an error after the function that the user called, and counts it. */
const toPublicError = (operation: string, error: BackendError): BackendError => {
  const renamed = renameError(error, operation)
  if (renamed !== error) metrics().backendErrors[error.reason](1)
  return renamed
}

/** Names an error that many callers share. */
export const toSharedError = (operation: string) => (error: BackendError): BackendError => {
  const renamed = toPublicError(operation, error)
  showFrames(Cause.fail(renamed), "", true)
  return renamed
}

export const withErrorsNamed =
  (operation: string) => <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.catchCause(effect, (cause) => {
      const rename = (error: E) =>
        // SAFETY: if a `BackendError` is one of the errors, so is any other.
        error instanceof BackendError ? toPublicError(operation, error) as E & BackendError : error
      const renamed = Cause.map(cause, rename)
      showFrames(renamed, "")
      return Effect.failCause(renamed)
    })
