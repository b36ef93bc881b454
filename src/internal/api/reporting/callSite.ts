/**
 * Shows in an error the line of the program that called a public function, instead of the frames inside this library.
 * The stack of a failure no longer contains that line, so each call records it, as Effect's spans do.
 *
 * Capturing a stack takes 15 to 25 µs in an HTTP server under load, much more than in a tight loop, and hardly less
 * with fewer frames or with `new Error`. So it is rate-limited: a burst of 100 calls, and then one call per
 * millisecond. That covers every call of a quiet program, and costs a busy one about 2 % of a core.
 */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { MultiLockError } from "../../../DlockError.js"
import { isDlockError } from "../../diagnostics/ownErrors.js"
import { lazy } from "../../util/values.js"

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
  if (left === 0) return undefined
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
      : Effect.onError(effect, (cause) => Effect.sync(() => showFrames(cause, frameOf(operation, site))))

/** Does the same for a stream. */
export const streamAtCallSite =
  (operation: string, site: CallSite | undefined) =>
  <A, E, R>(stream: Stream.Stream<A, E, R>): Stream.Stream<A, E, R> =>
    site === undefined ? stream : Stream.mapError(stream, (error) => {
      showFrames(Cause.fail(error), frameOf(operation, site))
      return error
    })

/** The file, line and column. */
export const locationOf = ({ stack = "" }: CallSite): string | undefined => {
  const [, inside, alone] = /^ *at (?:.* \((.*)\)|(.*))$/.exec(stack.split("\n")[2] ?? "") ?? []
  return inside ?? alone
}

const frameOf = (operation: string, site: CallSite): string => {
  const location = locationOf(site)
  return location === undefined ? "" : `\n    at ${operation} (${location})`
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
  isDlockError(error) || (error instanceof TypeError && error.message.startsWith("effect-dlock: "))

const final = Symbol.for("effect-dlock/final")

/** Makes Node print the error as an error, and not as its JSON. */
const inspect = Symbol.for("nodejs.util.inspect.custom")

function itself(this: Error): Error {
  return this
}

/** The text is created when it is read, because most errors about a held lock are never printed. */
const replaceFrames = (error: Error, frames: string, isFinal: boolean): void => {
  // V8 would format the old frames before it replaces them.
  delete error.stack
  Object.defineProperties(error, {
    [final]: { configurable: true, value: isFinal },
    [inspect]: { configurable: true, value: itself },
    stack: {
      configurable: true,
      get: () => `${error.name}: ${error.message}${frames}`,
      set: (stack: unknown) => void Object.defineProperty(error, "stack", { value: stack, writable: true })
    }
  })
}
