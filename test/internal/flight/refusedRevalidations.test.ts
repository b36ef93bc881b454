/** Which refusals to record a revalidation count as a new outage. */
import { assert, it } from "@effect/vitest"
import { RefusedRevalidations } from "../../../src/internal/flight/refusedRevalidations.js"
import type { Stale } from "../../../src/internal/port/flightStore.js"

const old: Stale = { _tag: "Stale", run: "", payload: "", keepMillis: 10, ageMillis: 60_000, isDue: false, refusal: "" }
const due = { ...old, isDue: true }
const refused = { ...old, refusal: "MISCONF" }

it("R56: Each outage logs one warning", () => {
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
      ["that outcome again", "d", { ...refused, ageMillis: 1_500 }, 3],
      ["an id that the warning was not for", "e", refused, 3],
      ["a write for that id", "e", due, 3],
      ["the outage after that write", "a", refused, 4]
    ] as const
  ) {
    now += 1_000
    refusals.onStale(id, answer, now)
    assert.strictEqual(warnings, expected, what)
  }
})

it("R56: A long outage logs one warning, or one a minute while other ids are written", () => {
  for (const [other, expected] of [[old, [0]], [due, [0, 60_000, 120_000]]] as const) {
    let now = 0
    const warnedAt: Array<number> = []
    const refusals = new RefusedRevalidations({ now: () => now, fork: () => void warnedAt.push(now) })
    for (; now < 150_000; now += 1_000) {
      refusals.onStale("a", { ...refused, ageMillis: old.ageMillis + now }, now)
      refusals.onStale("b", other, now)
    }
    assert.deepStrictEqual(warnedAt, [...expected])
  }
})
