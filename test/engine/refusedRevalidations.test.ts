/** Which refusals to record a revalidation count as a new outage. */
import { assert, it } from "@effect/vitest"
import { RefusedRevalidations } from "../../src/internal/flight/refusedRevalidations.js"
import type { Stale } from "../../src/internal/port/flightStore.js"

const old: Stale = { _tag: "Stale", run: "", payload: "", keepMillis: 10, ageMillis: 60_000, isDue: false, refusal: "" }
const due = { ...old, isDue: true }
const refused = { ...old, refusal: "MISCONF" }

it("R56: Each outage logs one warning, whatever happens to ids on other servers", () => {
  let [now, warnings] = [0, 0]
  const refusals = new RefusedRevalidations({ now: () => now, fork: () => void warnings++ })
  for (
    const [what, id, answer, expected] of [
      ["no refusal", "a", due, 0],
      ["the first refusal", "a", refused, 1],
      ["a write for another id", "b", due, 1],
      ["a read that tries no write", "a", old, 1],
      ["the same outage", "c", refused, 1],
      ["its end", "a", due, 1],
      ["the second outage", "c", refused, 2],
      ["an outcome that was stored since", "d", { ...refused, ageMillis: 500 }, 3],
      ["that outcome again", "d", { ...refused, ageMillis: 1_500 }, 3]
    ] as const
  ) {
    now += 1_000
    refusals.onStale(id, answer, now)
    assert.strictEqual(warnings, expected, what)
  }
})
