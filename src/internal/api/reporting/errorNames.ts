/** Makes an error name the function that the user called, and not the command of the store that failed. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { BackendError } from "../../../DlockError.js"
import { metrics } from "../../diagnostics/telemetry.js"
import { amend } from "../../port/errors.js"
import { showFrames } from "./callSite.js"

/** Marks an error that is neither renamed nor counted again. It is a property, because Effect 3 wraps errors in proxies. */
const named = Symbol.for("effect-dlock/named")

export const asNamed = (error: BackendError): BackendError => {
  Reflect.defineProperty(error, named, { value: true })
  return error
}

/** For a failure of the user's own effect, which passes through the call around it unchanged. */
export const keepNames = (cause: Cause.Cause<unknown>): void => {
  for (const error of Edition.errorsIn(cause)) if (error instanceof BackendError) asNamed(error)
}

/** Names an error after the function that the user called, and counts it. */
const toPublicError = (operation: string, error: BackendError): BackendError => {
  if (named in error) return error
  metrics().backendErrors[error.reason](1)
  return asNamed(amend(error, { operation }))
}

/** Names an error that many callers share. */
export const toSharedError = (operation: string) => (error: BackendError): BackendError => {
  const shared = toPublicError(operation, error)
  showFrames(Cause.fail(shared), "", true)
  return shared
}

/** Replaces the errors of an effect, and hides the frames of this library in the new ones. */
const mapErrors =
  (rename: (error: BackendError) => BackendError) =>
  <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    // If an interruption skips a handler, Effect 4 drops the errors that it would have got.
    Effect.uninterruptibleMask((restore) =>
      Effect.catchCause(restore(effect), (cause) => {
        // SAFETY: if a `BackendError` is one of the errors, so is any other.
        const renamed = Cause.map(
          cause,
          (error) => error instanceof BackendError ? rename(error) as E & BackendError : error
        )
        showFrames(renamed, "")
        return Effect.failCause(renamed)
      })
    )

export const withErrorsNamed = (operation: string) => mapErrors((error) => toPublicError(operation, error))

/** For a function that is built on another public one, which has counted the error. */
export const withErrorsRenamed = (operation: () => string) =>
  mapErrors((error) => asNamed(amend(error, { operation: operation() })))
