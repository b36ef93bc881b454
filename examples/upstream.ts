/**
 * A rate limit. A key for each user works too, but only the first 100 `singleton` keys of a process get a success
 * metric, so run jobs that need its alert in another process.
 */
import { Effect } from "effect"
import { Dlock } from "effect-dlock"

/** Waits for the key, and leaves it locked for 100 ms. That allows 10 requests a second across all processes. */
const turn = Dlock.singleton("geocoder:turn", Effect.void, { hold: "100 millis" })

/** Sends a request to an upstream that allows 10 requests a second, and 4 at the same time. */
export const geocode = <A, E, R>(request: Effect.Effect<A, E, R>) =>
  Effect.gen(function*() {
    const connections = yield* Dlock.semaphore("geocoder", { permits: 4 })
    return yield* turn.pipe(Effect.andThen(request), connections.withPermits(1))
  })
