/** `cancel`: ends a flight for all processes, with an outcome that fails its callers (R90, cancellations). */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../../DlockError.js"
import type { Flights } from "../../flight/flightEngine.js"
import { cancelled } from "../../flight/payload.js"

/** How long a process can be frozen or cut off, and still learn of the cancellation instead of running the job again. */
const retentionMillis = 300_000

export const cancel = (flights: Flights, id: string): Effect.Effect<boolean, BackendError> =>
  Effect.suspend(() => {
    const { commandTimeoutMillis, tokens } = flights.options
    const flight = flights.open.get(id)
    if (flight !== undefined) flight.earlierCalls = flights.calls
    const until = flights.now() + commandTimeoutMillis
    const request = { id, token: tokens.make(), payload: cancelled, retentionMillis, until }
    return Effect.map(flights.store.cancel(request), (wasRunning) => {
      // A later call must not wait for a message that may be lost.
      if (wasRunning && flight !== undefined) flights.apply(flight, { _tag: "RecheckNeeded" })
      return wasRunning
    })
  })
