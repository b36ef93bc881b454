/** Separate from ../simulation.test.ts, so that the two files run in parallel. */
import { assert, describe, it } from "@effect/vitest"
import { setImmediate } from "node:timers/promises"
import { report } from "../simulation.js"
import { hasRealTimes } from "../times.js"
import { run } from "./simulation.js"

const seeds = 80

describe("a simulated quorum", () => {
  it(
    "R24: A simulated quorum keeps every invariant, whatever goes wrong with its servers, and is the same each time",
    async () => {
      const counts = new Map<string, number>()
      for (let seed = 1; seed <= seeds; seed++) {
        const outcome = run(seed)
        if (outcome.violation) assert.fail(report(outcome, " --quorum"))
        for (const [what, count] of outcome.counts) counts.set(what, (counts.get(what) ?? 0) + count)
        await setImmediate()
      }
      for (const what of ["servers flushed", "servers restarted empty", "processes killed", "holds"]) {
        assert.isAbove(counts.get(what) ?? 0, 0, what)
      }
      const first = run(7, true)
      assert.isAbove(first.trace.length, 100)
      assert.deepStrictEqual(run(7, true).trace, first.trace)
    },
    120_000
  )

  it.for([153, 170, 205, 830_163])("G107: A simulated quorum keeps every invariant at real times: seed %i", (seed) => {
    assert.isTrue(hasRealTimes(seed))
    const outcome = run(seed)
    if (outcome.violation) assert.fail(report(outcome, " --quorum"))
  })
})
