/**
 * How a public function reaches the service, and what its caller sees of the call: one span, and errors that name the
 * function and the line that called it.
 */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import * as Stream from "effect/Stream"
import type { Service } from "../../Dlock.js"
import {
  BackendError,
  FanoutError,
  InvalidKeyError,
  LockAcquisitionError,
  LockLostError,
  MultiLockError
} from "../../DlockError.js"
import { lazy } from "../helpers.js"
import { keepingContext } from "../keepingContext.js"
import { metrics } from "../telemetry.js"

/** The tag of the service. It is not in `Dlock.ts`, because the modules that `Dlock.ts` uses need it too. */
export class Dlock extends Context.Service<Dlock, Service>()("effect-dlock/Dlock") {}

/**
 * Runs a public operation on the service. This takes one step of the runtime instead of the three of
 * `Effect.flatMap(Dlock, …)`, because thousands can call at once.
 */
export const withDlock = <A, E, R>(
  operation: string,
  site: CallSite | undefined,
  use: (dlock: Service) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R | Dlock> => {
  const called = Effect.withFiber<A, E, R | Dlock>((fiber) => use(Context.getUnsafe(Edition.contextOf(fiber), Dlock)))
  // Most calls of a busy program have no site, and need no name.
  return site === undefined ? called : atCallSite(`Dlock.${operation}`, site)(called)
}

/**
 * The commands of a store. An error that names one of these gets the name of the public function instead. Any other
 * name comes from a call inside the caller's own effect.
 */
const steps: ReadonlySet<string> = new Set([
  ...["acquire", "takeOver", "refresh", "leave", "lower", "raise", "revoke", "look"],
  ...["join", "refreshFlights", "finish", "refuse", "leaveFlight", "fetch", "dropKept", "lookFlight"]
])

export const rename = (error: BackendError, operation: string): BackendError => {
  const { cause, outcome, reason } = error
  return steps.has(error.operation) ? new BackendError({ operation, reason, outcome, cause }) : error
}

/** Names an error after the function that the user called, and counts it. */
const toPublicError = (operation: string, error: BackendError): BackendError => {
  const renamed = rename(error, operation)
  if (renamed !== error) metrics().backendErrors[error.reason](1)
  return renamed
}

/** Names an error that many callers share. */
export const toSharedError = (operation: string) => (error: BackendError): BackendError => {
  const told = toPublicError(operation, error)
  showFrames(Cause.fail(told), "", true)
  return told
}

export const named = (operation: string) => <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.catchCause(effect, (cause) => {
    const rightly = (error: E) =>
      // SAFETY: if a `BackendError` is one of the errors, so is any other.
      error instanceof BackendError ? toPublicError(operation, error) as E & BackendError : error
    const told = Cause.map(cause, rightly)
    showFrames(told, "")
    return Effect.failCause(told)
  })

type Attributes = Readonly<Record<string, unknown>>

/** Runs a public operation in its own span if a tracer collects spans. */
export const inSpan = <A, E, R>(
  operation: string,
  key: unknown,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) =>
    Edition.isTraced(fiber) ? withSpan(effect, `Dlock.${operation}`, { "dlock.key": key }) : effect
  )

/** `afterSuccess` returns further attributes. */
export const withSpan = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  name: string,
  attributes: Attributes,
  afterSuccess?: (value: A) => Attributes
): Effect.Effect<A, E, R> => {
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
export const span =
  (operation: string, key: unknown) => <A, E, R>(called: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    inSpan(operation, key, named(operation)(called))

/**
 * The line of the program that called a public function. An error shows it instead of the frames inside this library.
 * The stack of a failure no longer contains that line, so each call records it, as spans of Effect do.
 *
 * Reading the stack takes 2 µs, a good part of acquiring a lock. So only `burst` calls do it, and one more for each
 * millisecond since. That includes all calls of an idle program, and costs a busy one 0.2 % of its time.
 */

/** The runtime formats `stack` only when it is read. */
export interface CallSite {
  readonly stack?: string
}

const burst = 100

let left = burst
let refilledAt = 0

/** A call has no fiber yet when it is created, so it cannot use the clock of the program. */
const defaultClock = lazy(() => Effect.runSync(Effect.clockWith(Effect.succeed)))

const refill = (): void => {
  const at = Edition.wallMillis(defaultClock())
  left = Math.min(burst, Math.abs(at - refilledAt))
  refilledAt = at
}

/** The line that called the caller of this function. */
export const callSite = (): CallSite | undefined => {
  if (left === 0) refill()
  if (left === 0 || Error.captureStackTrace === undefined) return undefined
  left--
  const { stackTraceLimit } = Error
  const site: CallSite = {}
  // An assignment would throw if `Error` is frozen, as with `node --frozen-intrinsics`.
  Reflect.set(Error, "stackTraceLimit", 2)
  Error.captureStackTrace(site, callSite)
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit)
  return site
}

/** Adds the call site to the errors of an operation. Errors of a call inside the effect have theirs already. */
export const atCallSite =
  (operation: string, site: CallSite | undefined) =>
  <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    site === undefined
      ? effect
      : Effect.tapCause(effect, (cause) => Effect.sync(() => showFrames(cause, frameOf(operation, site))))

/** Does the same for a stream. */
export const streamAtCallSite =
  (operation: string, site: CallSite | undefined) =>
  <A, E, R>(stream: Stream.Stream<A, E, R>): Stream.Stream<A, E, R> =>
    site === undefined ? stream : Stream.mapError(stream, (error) => {
      showFrames(Cause.fail(error), frameOf(operation, site))
      return error
    })

const frameOf = (operation: string, { stack = "" }: CallSite): string => {
  const [, inside, alone] = /^ *at (?:.* \((.*)\)|(.*))$/.exec(stack.split("\n")[2] ?? "") ?? []
  return inside === undefined && alone === undefined ? "" : `\n    at ${operation} (${inside ?? alone})`
}

/**
 * Replaces the frames of this library's errors. A call site is final, and so are the frames of an error that several
 * calls share.
 */
export const showFrames = (cause: Cause.Cause<unknown>, frames: string, isFinal = frames !== ""): void => {
  for (const error of Edition.errorsIn(cause)) {
    if (!isOwn(error) || Reflect.get(error, final) === true) continue
    replaceFrames(error, frames, isFinal)
    if (error instanceof MultiLockError) { for (const one of error.failed) replaceFrames(one, "", isFinal) }
  }
}

const isOwn = (error: unknown): error is Error =>
  error instanceof LockAcquisitionError || error instanceof MultiLockError || error instanceof LockLostError ||
  error instanceof BackendError || error instanceof InvalidKeyError || error instanceof FanoutError ||
  (error instanceof TypeError && error.message.startsWith("effect-dlock: "))

const final = Symbol.for("effect-dlock/final")

/** Makes Node print the error as an error, and not as its JSON. */
const inspect = Symbol.for("nodejs.util.inspect.custom")

function itself(this: Error): Error {
  return this
}

/** The text is created when it is read, because most errors about a held lock are never printed. */
const replaceFrames = (error: Error, frames: string, isFinal: boolean): void =>
  void Object.defineProperties(error, {
    [final]: { configurable: true, value: isFinal },
    [inspect]: { configurable: true, value: itself },
    stack: {
      configurable: true,
      get: () => `${error.name}: ${error.message}${frames}`,
      set: (stack: unknown) => void Object.defineProperty(error, "stack", { value: stack, writable: true })
    }
  })

/**
 * Overloads like those of Effect's `dual`, for functions whose subject is an effect or a function that returns one.
 * They also record their call site.
 */

/** A class of a tag is both an effect and a function. */
const isBody = (u: unknown): boolean => Effect.isEffect(u) || typeof u === "function"

type Result = Effect.Effect<unknown, unknown, unknown>

/** For `f(body, key, options)` and `body.pipe(f(key, options))`. */
export const bodyFirst = <Overloads, Body, Key, Options>(
  run: (site: CallSite | undefined, body: Body, key: Key, options: Options | undefined) => Result
): Overloads => {
  const either = (first: Body & Key, second: Key & Options, third?: Options) => {
    const site = callSite()
    return isBody(first) ? run(site, first, second, third) : (body: Body) => run(site, body, first, second)
  }
  // SAFETY: the overloads distinguish the two forms, and give `run` its types.
  return either as Overloads
}

/** For `f(key, body, options)` and `body.pipe(f(key, options))`. */
export const keyFirst = <Overloads, Options, Body = Result>(
  run: (site: CallSite | undefined, key: string, body: Body, options: Options | undefined) => Result,
  needsSite: (key: string, options: Options | undefined) => boolean = () => true
): Overloads => {
  const either = (key: string, second: Body & Options, third?: Options) => {
    const hasBody = isBody(second)
    const site = needsSite(key, hasBody ? third : second) ? callSite() : undefined
    return hasBody ? run(site, key, second, third) : (body: Body) => run(site, key, body, second)
  }
  // SAFETY: see above.
  return either as Overloads
}
