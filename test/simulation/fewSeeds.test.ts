/** The share of the simulation that fits into `npm test`. `npm run verify` runs simulation.test.ts too. */
import { assert, it } from "@effect/vitest"
import { report, run } from "./simulation.js"

// Their worlds lack the previous release, which `npm test` could not build without its commit.
it.for([1, 2, 7])("The simulated world of seed %i keeps every invariant", (seed) => {
  const outcome = run(seed)
  if (outcome.violation) assert.fail(report(outcome))
  assert.isAbove(outcome.counts.size, 0)
})
