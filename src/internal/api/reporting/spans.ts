/** The spans of public operations, and their attributes. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { constVoid } from "effect/Function"
import * as Option from "effect/Option"
import type * as Tracer from "effect/Tracer"
import { LockAcquisitionError, LockLostError, MultiLockError } from "../../../DlockError.js"
import { defined } from "../../diagnostics/assert.js"
import { redactCause } from "../../diagnostics/foreignErrors.js"
import { isDlockError } from "../../diagnostics/ownErrors.js"
import { keepingContext } from "../../runtime/keepingContext.js"
import { withErrorsNamed } from "./errorNames.js"

type Attributes = Readonly<Record<string, unknown>>

/** Runs a public operation in its own span, if a tracer collects spans. */
export const inSpan = <A, E, R>(
  operation: string,
  key: unknown,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) =>
    Edition.isTraced(fiber) ? withSpan(effect, `Dlock.${operation}`, { "dlock.key": key }) : effect
  )

/**
 * Runs the effect in a span. `afterSuccess` returns further attributes. The span ends with an exit of its own, so that
 * a tracer sees neither the result nor a whole foreign error.
 */
export const withSpan = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  name: string,
  attributes: Attributes,
  afterSuccess?: (value: A) => Attributes,
  root?: true
): Effect.Effect<A, E, R> =>
  Effect.uninterruptibleMask((restore) => {
    let own: Exit.Exit<A, E> | undefined
    const shown = Effect.flatMap(Effect.exit(restore(effect)), (exit) => {
      own = exit
      return Exit.isSuccess(exit)
        ? Effect.annotateCurrentSpan({ "dlock.outcome": "Success", ...afterSuccess?.(exit.value) })
        : showFailure(exit.cause)
    })
    const spanned = keepingContext(
      shown,
      (self) => Effect.withSpan(self, name, { attributes, root, captureStackTrace: false })
    )
    return Effect.matchCauseEffect(spanned, {
      onSuccess: () => defined(own, "the effect in a span has ended"),
      // SAFETY: unless the effect has failed, this is the defect of a tracer.
      onFailure: (cause) =>
        own !== undefined && Exit.isFailure(own) ? own : Effect.failCause(cause as Cause.Cause<never>)
    })
  })

/**
 * Runs endless work in a placeholder for the current span, which records nothing and is nobody's parent. The real span
 * would keep each log line, and make one trace of everything. Without any span, `Effect.currentSpan` would fail.
 */
export const outsideSpans = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.flatMap(
    Effect.option(Effect.currentSpan),
    (span) => Option.isSome(span) ? Edition.withChildlessSpan(effect, placeholderFor(span.value)) : effect
  )

/** It keeps the ids, because loggers export them. A span that Effect makes for `DisablePropagation` has invalid ones. */
const placeholderFor = ({ kind, name, sampled, spanId, status, traceId }: Tracer.Span): Tracer.Span => {
  const annotations = Context.empty()
  const placeholder = {
    ...{ _tag: "Span" as const, kind, name, sampled, spanId, status, traceId, parent: Option.none() },
    // Effect 3 calls the annotations `context`.
    ...{ annotations, context: annotations, attributes: new Map<string, unknown>(), links: [] },
    ...{ addLinks: constVoid, attribute: constVoid, end: constVoid, event: constVoid }
  }
  return placeholder
}

/** Set for the call behind a promise handle. `handOver` ends it by releasing its lock, and nobody gets that error. */
export const EndsByRelease = Context.Reference<boolean>("effect-dlock/EndsByRelease", { defaultValue: () => false })

const showFailure = (cause: Cause.Cause<unknown>): Effect.Effect<void, unknown> =>
  Effect.flatMap(EndsByRelease, (endsByRelease) => {
    // A call that does not wait expects to find the key held.
    const isExpected = (error: unknown): boolean =>
      refusalOf(error) === "Held" || endsByRelease && error instanceof LockLostError && error.reason === "Released"
    const isError = Cause.hasInterrupts(cause) || !Edition.errorsIn(cause).every(isExpected)
    return Effect.andThen(
      Effect.annotateCurrentSpan("dlock.outcome", reasonOf(cause)),
      isError ? Effect.failCause(redactCause(cause)) : Effect.void
    )
  })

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
  return refusalOf(error) ?? (isDlockError(error) && "reason" in error ? String(error.reason) : "Failure")
}

/** Runs a public operation in its own span, with errors that have its name. */
export const publicOperation =
  (operation: string, key: unknown) => <A, E, R>(called: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    inSpan(operation, key, withErrorsNamed(operation)(called))
