import { assert, describe, it } from "@effect/vitest"
import { wakeAt } from "../../../src/internal/lease/leaseMachine.js"
import * as FastCheck from "../../support/fastCheck.js"
import type { LeaseMove } from "./leaseWalks.js"
import { follow, states, walk } from "./leaseWalks.js"

const always = (name: string, check: (moves: ReadonlyArray<LeaseMove>) => void) =>
  it(name, async () => {
    await FastCheck.assert(FastCheck.property(walk, (one) => check(follow(one))), { numRuns: 3_000 })
  })

describe("the lease machine on random walks", () => {
  always("A lease is always in one of its states, and knows when its alarm rings next", (moves) => {
    for (const { after, attempt } of moves) {
      assert.include(states, after._tag)
      assert.isFalse(Number.isNaN(wakeAt(attempt, after)))
    }
  })

  always("An ended lease stays ended, and can only turn out to have been lost before its release", (moves) => {
    for (const { actions, after, before } of moves) {
      if (before._tag !== "Ended") continue
      assert.strictEqual(after._tag, "Ended")
      if (after !== before) assert.deepStrictEqual(actions, ["CountLoss"])
      else assert.isEmpty(actions)
    }
  })

  always(
    "A lease leaves its token once, at its end, unless its caller does that or another lease replaces it",
    (moves) => {
      for (const { actions, after, before, event } of moves) {
        const ends = before._tag !== "Ended" && after._tag === "Ended"
        const isWithdrawn = before._tag === "Waiting" && event._tag === "Withdrawn"
        const isLeft = ends && !isWithdrawn && event._tag !== "Released" && event._tag !== "Discarded"
        assert.strictEqual(actions.filter((action) => action === "Leave").length, isLeft ? 1 : 0)
      }
    }
  )

  always("A waiting caller is resumed when its wait ends, and watchers learn of the end of a held lease", (moves) => {
    for (const { actions, after, before, event } of moves) {
      if (event._tag === "Discarded" || event._tag === "CallerLeft" || before._tag === after._tag) continue
      if (before._tag === "Waiting") assert.include(actions, "Wake")
      if (before._tag === "Held") assert.include(actions, "NotifyWatchers")
    }
  })

  always(
    "A lease ends at its deadline once a caller or the alarm checks it, and lasts for no longer than requested",
    (moves) => {
      for (const { after, event, now } of moves) {
        if (after._tag !== "Held") continue
        if (event._tag === "Checked" || event._tag === "Due") assert.isBelow(now, after.deadline.at)
        assert.isAtMost(after.deadline.at, now + after.longestMillis)
      }
    }
  )
})
