/** R42 (restart grace): a server grants within a grace of another only with an excuse, and no grace lasts for good. */
import { assert, it } from "@effect/vitest"
import * as fs from "node:fs"
import { excuses, explore, setups } from "./explore.js"

it.for(Object.entries(setups))(
  "G117, R42: With %s, the grace is safe and ends, in every state around one incident",
  ([, [policies, needed]]) => {
    const { reached, states } = explore(policies, 1)
    assert.deepStrictEqual(reached, needed)
    assert.isAbove(states, 4_000)
  }
)

it("G117: Each excuse has its row in the guarantees", () => {
  const rows = fs.readFileSync(new URL("../../../../docs/guarantees.md", import.meta.url), "utf8").split("\n| ")
  for (const words of Object.values(excuses)) assert.isTrue(rows.some((row) => row.includes(words)), words)
})
