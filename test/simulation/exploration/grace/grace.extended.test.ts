/** As grace.test.ts, with a second incident. That reaches every excuse. */
import { assert, it } from "@effect/vitest"
import { excuses, explore, policies } from "./explore.js"

it.for(
  [["the default", Object.keys(excuses).sort()], ["a duration", ["CameBack"]], ["a quorum", ["CameBack"]]] as const
)(
  "G117, R42: With %s, the grace is safe and ends, in every state around two incidents",
  { timeout: 600_000 },
  ([policy, expected]) => {
    const { reached, states } = explore(policies[policy], 2)
    assert.deepStrictEqual(reached, [...expected])
    assert.isAbove(states, 100_000)
  }
)
