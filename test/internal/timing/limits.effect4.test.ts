/** Times that follow from the ttl, and whose effect depends on real processes or real latency. */
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import { marginsOf } from "../../../cli/run/guardedCommand.js"
import { grantMillisMin, silentMemberMillis } from "../../../src/internal/timing/limits.js"

it.each([[1_000, 100, 50], [10_000, 500, 500], [300_000, 15_000, 1_000]])(
  "G7: With a ttl of %i ms, a command is killed %i ms early, and its watchdog is updated every %i ms",
  (ttl, kill, updateEvery) => {
    const margins = marginsOf(Duration.millis(ttl))
    assert.deepInclude(margins, { kill, updateEvery })
    assert.isAbove(margins.stop, kill)
    assert.isBelow(margins.stop + updateEvery, grantMillisMin(ttl))
  }
)

it("A member can be three times as slow as a slow majority, up to a quarter of the ttl", () =>
  assert.deepStrictEqual([silentMemberMillis(10_000, 800), silentMemberMillis(10_000, 900)], [2_400, 2_500]))
