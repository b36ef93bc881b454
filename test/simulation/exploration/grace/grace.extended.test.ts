/** As grace.test.ts, with a second incident. Different `ttl`s would triple the states of the default. */
import { assert, it } from "@effect/vitest"
import { explore, setups } from "./explore.js"

it.for(Object.entries(setups).filter(([, [[one, other]]]) => one.millis === other.millis))(
  "G117, R42: With %s, the grace is safe and ends, in every state around two incidents",
  { timeout: 600_000 },
  ([, [policies, needed]]) => {
    const { reached, states } = explore(policies, 2)
    assert.deepStrictEqual(reached, needed)
    assert.isAbove(states, 100_000)
  }
)
