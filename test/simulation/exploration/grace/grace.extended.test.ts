/** As grace.test.ts, with a second incident. */
import { assert, it } from "@effect/vitest"
import { excusesOf, explore, policies } from "./explore.js"

it.for(Object.entries(policies))(
  "G117, R42: With %s, the grace is safe and ends, in every state around two incidents",
  { timeout: 600_000 },
  ([, policy]) => {
    const { reached, states } = explore(policy, 2)
    assert.deepStrictEqual(reached, excusesOf(policy))
    assert.isAbove(states, 100_000)
  }
)
