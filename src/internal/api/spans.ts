/** The spans of public operations, and their attributes. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import { LockAcquisitionError, MultiLockError } from "../../DlockError.js"
import { keepingContext } from "../keepingContext.js"
import { withErrorsNamed } from "./errorNames.js"

type Attributes = Readonly<Record<string, unknown>>

/** Runs a public operation in its own span. */
export const inSpan = <A, E, R>(
  operation: string,
  key: unknown,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => withSpan(effect, `Dlock.${operation}`, { "dlock.key": key })

/** Runs the effect in a span, if a tracer collects spans. `afterSuccess` returns further attributes. */
export const withSpan = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  name: string,
  attributes: Attributes,
  afterSuccess?: (value: A) => Attributes
): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => Edition.isTraced(fiber) ? record(effect, name, attributes, afterSuccess) : effect)

const record = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  name: string,
  attributes: Attributes,
  afterSuccess?: (value: A) => Attributes
): Effect.Effect<A, E, R> => {
  // The exit leaves the span as a value unless it is a real failure, so that a held key does not fail the span.
  const ended = Effect.matchCauseEffect(effect, {
    onFailure: (cause) =>
      Effect.andThen(
        Effect.annotateCurrentSpan("dlock.outcome", reasonOf(cause)),
        isHeld(cause) ? Effect.succeed(Exit.failCause(cause)) : Effect.failCause(cause)
      ),
    onSuccess: (value) =>
      Effect.as(
        Effect.annotateCurrentSpan({ "dlock.outcome": "Success", ...afterSuccess?.(value) }),
        Exit.succeed(value)
      )
  })
  const spanned = keepingContext(ended, (self) => Effect.withSpan(self, name, { attributes, captureStackTrace: false }))
  // SAFETY: `withSpan` removes the span from the requirements, and no effect here requires one.
  return Effect.flatMap(spanned, (exit: Exit.Exit<A, E>): Effect.Effect<A, E> => exit) as Effect.Effect<A, E, R>
}

/** The refusal of a call that does not wait. No effect of a user can fail with it. */
export const notAvailable = Symbol()

/** The reason of a refused call. Undefined for any other error. */
export const refusalOf = (error: unknown): LockAcquisitionError["reason"] | undefined => {
  if (error instanceof LockAcquisitionError) return error.reason
  if (error instanceof MultiLockError) return error.failed[0].reason
  return error === notAvailable ? "Held" : undefined
}

/** The attribute `dlock.outcome` of a failed call. */
const reasonOf = (cause: Cause.Cause<unknown>): string => {
  const [error] = Edition.errorsIn(cause)
  if (error === undefined) return "Interrupted"
  return refusalOf(error) ?? (Predicate.hasProperty(error, "reason") ? String(error.reason) : "Failure")
}

/** Whether the key is held. A call that does not wait expects this, so its span is no error. */
const isHeld = (cause: Cause.Cause<unknown>): boolean =>
  Edition.errorsIn(cause).every((error) => refusalOf(error) === "Held") && !Cause.hasInterrupts(cause)

/** Runs a public operation in its own span, with errors that have its name. */
export const publicOperation =
  (operation: string, key: unknown) => <A, E, R>(called: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    inSpan(operation, key, withErrorsNamed(operation)(called))
