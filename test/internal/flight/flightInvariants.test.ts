import { assert, describe, it } from "@effect/vitest"
import type { FlightAction } from "../../../src/internal/flight/flightMachine.js"
import { wakeAt } from "../../../src/internal/flight/flightMachine.js"
import { isCancelled } from "../../../src/internal/flight/payload.js"
import * as FastCheck from "../../support/fastCheck.js"
import type { FlightWalk } from "./flightWalks.js"
import { follow, states, walk } from "./flightWalks.js"

const always = (name: string, check: (walk: FlightWalk) => void) =>
  it(name, async () => {
    await FastCheck.assert(FastCheck.property(walk, (one) => check(follow(one))), { numRuns: 5_000 })
  })

const actionsOf = ({ moves, opening }: FlightWalk): ReadonlyArray<FlightAction> => [
  ...opening,
  ...moves.flatMap(({ actions }) => actions)
]

describe("the flight machine on random walks", () => {
  always("A flight is always in one of its states, and knows when its alarm rings next", ({ moves }) => {
    for (const { after } of moves) {
      assert.include(states, after._tag)
      assert.isFalse(Number.isNaN(wakeAt(after)))
    }
  })

  always("An ended flight stays ended, and does nothing more", ({ moves }) => {
    for (const { actions, after, before } of moves) {
      if (before._tag !== "Ended") continue
      assert.strictEqual(after._tag, "Ended")
      assert.isEmpty(actions)
    }
  })

  always("R31: A flight runs one job at a time, in the states that say so", ({ moves, opening }) => {
    let runs = opening.some(({ _tag }) => _tag === "StartJob")
    for (const { actions, after, event } of moves) {
      if (event._tag === "JobEnded") runs = false
      for (const { _tag } of actions) {
        if (_tag !== "StartJob") continue
        assert.isFalse(runs)
        runs = true
      }
      assert.strictEqual(runs, after._tag === "Leading" || after._tag === "Stopping" || after._tag === "Alone")
    }
  })

  always(
    "R37: A flight leaves, finishes or names each of its tokens, unless the store has ended it",
    (walk) => {
      const { moves } = walk
      const actions = actionsOf(walk)
      const left = actions.flatMap((action) =>
        action._tag === "Leave" || action._tag === "Finish" ? [action.token] : []
      )
      assert.strictEqual(new Set(left).size, left.length)
      if (moves.at(-1)?.after._tag !== "Ended") return
      const named = actions.flatMap((action) => action._tag === "Join" ? [action.replaces] : [])
      const endedByStore = moves.flatMap(({ event }) => {
        if (event._tag !== "Answered" && event._tag !== "Notified") return []
        const { _tag } = event._tag === "Answered" ? event.answer : event.end
        return ["Outcome", "Cached", "Gone"].includes(_tag) ? [event.token] : []
      })
      for (const action of actions) {
        if (action._tag === "Join") assert.include([...left, ...named, ...endedByStore], action.token)
      }
    }
  )

  always("R90: A flight that has abandoned its job starts no other, and delivers only the cancellation", (walk) => {
    const actions = actionsOf(walk)
    const at = actions.findIndex(({ _tag }) => _tag === "AbandonCancelledJob")
    for (const action of at < 0 ? [] : actions.slice(at)) {
      assert.notInclude(["StartJob", "Join", "Rejoin", "Finish", "DeliverEarly"], action._tag)
      if (action._tag === "Deliver") assert.isTrue(isCancelled(action.outcome.payload))
    }
  })

  always("A flight reports its end to its callers once, as its last action", ({ moves }) => {
    const isEnd = ({ _tag }: FlightAction) => _tag === "Deliver" || _tag === "Rejoin" || _tag === "Fail"
    for (const { actions } of moves) {
      assert.isAtMost(actions.filter(isEnd).length, 1)
      const at = actions.findIndex(isEnd)
      if (at >= 0) assert.strictEqual(at, actions.length - 1)
    }
  })
})
