/** Checks that flights leave nothing behind once all callers have finished and all entries have expired. */
import type { World } from "../world.js"

export const checkNothingLeft = (world: World): void => {
  for (const left of world.server.backend.flightsLeft()) world.violate("nothing is left", left)
  for (const run of [...world.flights.running, ...world.flights.abandoned]) {
    if (run.process.state !== "dead") world.violate("nothing is left", `run ${run.name} of ${run.id}`)
  }
  for (const { id, process } of world.flights.askers) {
    if (process.state !== "dead") world.violate("every caller of a flight settles", `${process.name} waits for ${id}`)
  }
  for (const { flights, process } of world.members) {
    if (process.state === "dead" || flights === undefined) continue
    const { byToken, finishing, live, open, prober, schedule } = flights
    // A closed service waits one second for its pending requests and ignores later replies.
    const left = [byToken, flights.closed ? live : finishing, live, open].map(({ size }) => size)
    if (left.some((size) => size > 0) || prober.waiting > 0 || schedule.peek() !== undefined) {
      world.violate("nothing is left", `${left.join()}, ${prober.waiting} in ${process.name}`)
    }
  }
}
