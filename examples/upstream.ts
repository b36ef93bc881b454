import { Effect } from "effect"
import { Dlock } from "effect-dlock"

/** Waits for the key, and leaves it locked for 100 ms. That allows 10 requests a second across all processes. */
const turn = Dlock.singleton("geocoder:turn", Effect.void, { hold: "100 millis" })

/**
 * Sends a request to an upstream that allows 10 requests a second, and 4 at the same time. `request` must read the body
 * too, or the download outlasts its permit.
 */
export const geocode = <A, E, R>(request: Effect.Effect<A, E, R>) =>
  Effect.gen(function*() {
    const connections = yield* Dlock.semaphore("geocoder", { permits: 4, wait: Infinity })
    return yield* turn.pipe(Effect.andThen(request), connections.withPermits(1))
  })
