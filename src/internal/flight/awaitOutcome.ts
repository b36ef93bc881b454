/** Suspends a caller until a flight has ended, and decides whether its outcome is one that this caller may have. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { BackendError } from "../../DlockError.js"
import * as Errors from "../port/errors.js"
import type { Caller } from "./caller.js"
import { isCleared, needsClearance } from "./caller.js"
import type { Delivery, Flights, OutcomeExit } from "./flightEngine.js"
import { onShallowStack } from "./flightEngine.js"
import { isFailure } from "./payload.js"

/** How a call got its outcome. */
export type Served = "ran" | "shared" | "cached" | "stale"

/** A caller that decodes the outcome. */
export interface OutcomeReader<A, E> extends Caller {
  /** All callers of an outcome get the same object. */
  read(outcome: { readonly payload: string }, served: Served): Effect.Effect<A, E>
  /** Called in the caller's fiber just before it leaves a flight that has not ended. */
  onLeave?(): void
}

/**
 * Suspends until a flight of the id has ended. That is the open flight, or a new one: for all processes, or for this
 * one `alone`. If the flight had ended or was forgotten before the caller came, the caller joins the next one.
 *
 * Thousands of callers can wait and resume together, so each has only this one frame on its stack.
 */
export const awaitOutcome = <A, E>(
  flights: Flights,
  caller: OutcomeReader<A, E>,
  alone = false
): Effect.Effect<A, E | BackendError> =>
  // eslint-disable-next-line no-restricted-syntax -- This calls `callIsolatingThrows` itself, which saves two closures.
  Effect.callback((resume) => {
    if (flights.closed) return resume(Effect.fail(flights.options.toPublicError(Errors.closed("join"))))
    const flight = flights.attach(caller, alone, (exit) => {
      Edition.callIsolatingThrows(
        resume,
        onShallowStack(Effect.suspend(() => afterFlight(flights, caller, alone, exit)))
      )
    })
    return Effect.sync(() => {
      if (flights.open.get(caller.id) === flight && flight.callers.has(caller)) caller.onLeave?.()
      flights.detach(flight, caller)
    })
  })

const afterFlight = <A, E>(
  flights: Flights,
  caller: OutcomeReader<A, E>,
  alone: boolean,
  exit: OutcomeExit
): Effect.Effect<A, E | BackendError> => {
  if (Exit.isSuccess(exit)) {
    const outcome = exit.value
    if (!mayHave(flights, caller, outcome)) return awaitOutcome(flights, caller, alone)
    return caller.read(
      outcome,
      outcome.maxAgeMillis !== undefined ? "cached" : outcome.leader === caller ? "ran" : "shared"
    )
  }
  // Another caller may have opened a flight meanwhile. This caller then joins it.
  return caller.terms.runsAlone && !flights.closed ? awaitOutcome(flights, caller, true) : Effect.failCause(exit.cause)
}

const mayHave = ({ store }: Flights, caller: Caller, outcome: Delivery): boolean => {
  const { arrivedAt, id, terms } = caller
  const { clearedCalls, finishedAt, forgottenAt, knownRunningAt, maxAgeMillis, payload } = outcome
  const cameBefore = (serverMillis: number) => store.serverMillisAtMost(id, arrivedAt) <= serverMillis
  // R32 (no outdated outcomes): an outcome is only for callers that certainly came before its end, or before the store
  // read it from the cache.
  if (arrivedAt > knownRunningAt && !cameBefore(finishedAt)) return false
  // The cache was read with the terms of the flight's first caller.
  if (maxAgeMillis !== undefined) {
    return terms.keepMillis >= maxAgeMillis && (terms.acceptsFailure || !isFailure(payload))
  }
  // R55 (read your writes): the same goes for a `forget`.
  if (forgottenAt === undefined || isCleared(caller, clearedCalls)) return true
  return forgottenAt === "unknown" ? !needsClearance(terms) : cameBefore(forgottenAt)
}
