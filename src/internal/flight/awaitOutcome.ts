/** Suspends a caller until a flight has an outcome for it. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import * as Errors from "../port/errors.js"
import type { Caller } from "./caller.js"
import type { Delivery, Flight, FlightEnd } from "./flight.js"
import type { Flights } from "./flightEngine.js"
import { onShallowStack } from "./flightEngine.js"

type Awaited = Effect.Effect<Delivery, BackendError>

/**
 * Suspends until a flight of the id has ended. That is the open flight, or a new one: for all processes, or for this
 * one `alone`. If the flight had ended or was forgotten before the caller came, the caller continues with `startOver`,
 * which defaults to joining the next one.
 */
export const awaitOutcome = (flights: Flights, caller: Caller, alone = false, startOver?: Awaited): Awaited =>
  // eslint-disable-next-line no-restricted-syntax -- This calls `callIsolatingThrows` itself, which saves two closures.
  Effect.callback((resume) => {
    if (flights.closed) return resume(Effect.fail(flights.options.toPublicError(Errors.closed("join"))))
    const outcome = caller.privateRun?.outcome
    if (outcome) return resume(Effect.succeed({ _tag: "Delivery", outcome, served: "shared", cachedRun: undefined }))
    if (alone) caller.terms.http?.onAlone?.()
    const flight = flights.attach(caller, alone, (end) => {
      Edition.callIsolatingThrows(resume, onShallowStack(afterFlight(flights, caller, alone, startOver, end)))
    })
    return Effect.sync(() => leaveFlight(flights, flight, caller))
  })

export const leaveFlight = (flights: Flights, flight: Flight, caller: Caller): void => {
  if (flights.open.get(flight.key) === flight && flight.callers.has(caller)) caller.onLeave?.()
  flights.detach(flight, caller)
}

const afterFlight = (
  flights: Flights,
  caller: Caller,
  alone: boolean,
  startOver: Awaited | undefined,
  end: FlightEnd
): Awaited => {
  switch (end._tag) {
    case "Delivery":
      return Effect.succeed(end)
    case "Rejoin":
      return startOver ?? awaitOutcome(flights, caller, alone)
    case "Failed":
      // Another caller may have opened a flight meanwhile. This caller then joins it.
      return caller.terms.runsAlone && !flights.closed ? awaitOutcome(flights, caller, true) : Effect.fail(end.error)
  }
}
