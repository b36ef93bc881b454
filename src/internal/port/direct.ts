/**
 * Lets an engine send a request without a fiber. Fibers for joining and finishing would take a tenth of the processor
 * time of a flight.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"

/** Sends a request. Calls `resume` once, with the answer or with the steps that lead to it. */
type Start<A, E> = (resume: (rest: Effect.Effect<A, E>) => void) => void

const startField = Symbol("effect-dlock")

type Request<A, E> = Effect.Effect<A, E> & { [startField]?: Start<A, E> }

/** An ordinary effect, which `send` can also start by itself. An effect that wraps it needs a fiber again. */
export const make = <A, E>(start: Start<A, E>): Effect.Effect<A, E> => {
  const request: Request<A, E> = Edition.callback(start)
  request[startField] = start
  return request
}

/**
 * Calls `onAnswer` if the request succeeds without a fiber, and otherwise `inFiber`, which must run what is left of the
 * request. `onAnswer` runs in the driver's callback, so what it throws goes to `inFiber` as a defect of this request.
 */
export const send = <A, E>(
  request: Request<A, E>,
  onAnswer: (answer: A) => void,
  inFiber: (rest: Effect.Effect<A, E>) => void
): void => {
  const start = request[startField]
  if (start === undefined) return inFiber(request)
  let isResumed = false
  const resume = (rest: Effect.Effect<A, E>): void => {
    if (isResumed) return
    isResumed = true
    if (!isAnswer(rest)) return inFiber(rest)
    try {
      onAnswer(rest.value)
    } catch (defect) {
      inFiber(Effect.die(defect))
    }
  }
  try {
    start(resume)
  } catch (defect) {
    // A client that throws must not end the engine's step halfway.
    resume(Effect.die(defect))
  }
}

/** Whether the request has succeeded, so that no step is left. */
export const isAnswer = <A, E>(rest: Effect.Effect<A, E>): rest is Exit.Success<A, E> =>
  Exit.isExit(rest) && Exit.isSuccess(rest)
