/** `npm run simulate -- --connections` runs more seeds. */
import { assert, describe, it } from "@effect/vitest"
import { report } from "../simulation.js"
import { drivers } from "./drivers.js"
import { faults } from "./nemesis.js"
import { run } from "./simulation.js"

const seeds = 25

describe("a simulated world of connections", () => {
  it("R52, R53, R54: Every client recovers in time, and uses only verified connections and its own replies", async () => {
    // Each of these events must occur, or the run proves nothing about it.
    const unseen = new Set([
      ...Object.keys(faults),
      ...Object.keys(drivers).map((driver) => `processes with ${driver}`),
      ...["grants", "large results", "replacements", "replies to another command"]
    ])
    for (let seed = 1; seed <= seeds || (unseen.size > 0 && seed <= 4 * seeds); seed++) {
      const outcome = await run(seed)
      if (outcome.violation) assert.fail(report(outcome, " --connections"))
      for (const what of outcome.counts.keys()) unseen.delete(what)
    }
    assert.deepStrictEqual([...unseen], [])
  })

  it("It has exactly the same trace each time", async () => {
    const { trace } = await run(7, true)
    assert.isAbove(trace.length, 100)
    assert.deepStrictEqual((await run(7, true)).trace, trace)
  })
})
