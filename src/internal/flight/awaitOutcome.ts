/** Suspends a caller until a flight has an outcome for it. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import * as Errors from "../port/errors.js"
import type { Caller } from "./caller.js"
import type { Delivery, FlightEnd } from "./flight.js"
import type { Flights } from "./flightEngine.js"
import { onShallowStack } from "./flightEngine.js"

/**
 * Suspends until a flight of the id has ended. That is the open flight, or a new one: for all processes, or for this
 * one `alone`. If the flight had ended or was forgotten before the caller came, the caller joins the next one.
 */
export const awaitOutcome = (flights: Flights, caller: Caller, alone = false): Effect.Effect<Delivery, BackendError> =>
  // eslint-disable-next-line no-restricted-syntax -- This calls `callIsolatingThrows` itself, which saves two closures.
  Effect.callback((resume) => {
    if (flights.closed) return resume(Effect.fail(flights.options.toPublicError(Errors.closed("join"))))
    const flight = flights.attach(caller, alone, (end) => {
      Edition.callIsolatingThrows(resume, onShallowStack(afterFlight(flights, caller, alone, end)))
    })
    return Effect.sync(() => {
      if (flights.open.get(caller.id) === flight && flight.callers.has(caller)) caller.onLeave?.()
      flights.detach(flight, caller)
    })
  })

const afterFlight = (
  flights: Flights,
  caller: Caller,
  alone: boolean,
  end: FlightEnd
): Effect.Effect<Delivery, BackendError> => {
  switch (end._tag) {
    case "Delivery":
      return Effect.succeed(end)
    case "Rejoin":
      return awaitOutcome(flights, caller, alone)
    case "Failed":
      // Another caller may have opened a flight meanwhile. This caller then joins it.
      return caller.terms.runsAlone && !flights.closed ? awaitOutcome(flights, caller, true) : Effect.fail(end.error)
  }
}
