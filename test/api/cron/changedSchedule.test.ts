/** R71: what a change of schedule costs, and who is told. The old schedule ticks at each full minute. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Fleet } from "./fleet.js"
import { test } from "./fleet.js"

const [old, edited] = ["* * * * *", "10 * * * * *"]

const warning = "does not catch up after a change of schedule: tick 00:02:10. Redis still has \"* * * * * UTC\". " +
  "Keep a process running at one tick, or rename the key"

/** A host is up between these two seconds. */
const wake = ({ at, host }: Fleet, when: string, from: number, until = from + 5) =>
  Effect.gen(function*() {
    yield* at(from)
    const { shutDown } = yield* host({ when })
    yield* Effect.andThen(at(until), shutDown)
  })

describe.concurrent("a fleet that is never up at a tick", () => {
  const afterEdit = (fleet: Fleet) => Effect.all([wake(fleet, old, 30), wake(fleet, old, 90), wake(fleet, edited, 150)])

  test("Each start warns, and changes nothing, until a process is up at one tick", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.andThen(afterEdit(fleet), wake(fleet, edited, 210))
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1"], [warning, warning]])
      assert.include(yield* fleet.record, { schedule: `${old} UTC`, next: 120_000 })
      yield* Effect.andThen(wake(fleet, edited, 245, 255), wake(fleet, edited, 330))
      assert.deepStrictEqual([fleet.starts, fleet.lines().length], [["60/1", "250/1", "310/1"], 2])
    }))

  test("A new key, which has no record, catches up too", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.all([afterEdit(fleet), fleet.loseRecord, wake(fleet, edited, 210), wake(fleet, edited, 270)])
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", "250/1"], [warning]])
    }))

  test("A process that stays up warns after ten seconds, and not again when it stops", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.all([wake(fleet, old, 30), wake(fleet, old, 90), fleet.at(131)])
      const { shutDown } = yield* fleet.host({ when: edited })
      yield* fleet.at(142)
      assert.deepStrictEqual(fleet.lines(), [warning])
      yield* shutDown
      assert.lengthOf(fleet.lines(), 1)
    }))

  test("A process that runs the next tick itself has nothing to warn of", (fleet) =>
    Effect.map(Effect.all([wake(fleet, old, 30), wake(fleet, old, 90), wake(fleet, edited, 188)]), () => {
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", "190/1"], []])
    }))
})

describe.concurrent("a fleet that stays up", () => {
  test("Neither an edit nor a rollback is logged, whenever a further process starts", (fleet) =>
    Effect.gen(function*() {
      yield* fleet.at(30)
      let running = yield* fleet.host({ when: old })
      for (const [second, when] of [[80, edited], [125, edited], [140, old], [175, old], [195, old]] as const) {
        yield* fleet.at(second)
        const next = yield* fleet.host({ when })
        yield* running.shutDown
        running = next
      }
      yield* fleet.at(200)
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", "130/1", "180/1"], []])
    }))

  test("A process that starts while another is about to store the first tick logs nothing", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.andThen(wake(fleet, old, 30, 70), fleet.at(80))
      yield* fleet.host({ when: edited, onAdvance: (send, offer) => offer ? Effect.delay(send, 1_500) : send })
      yield* Effect.all([fleet.at(131), fleet.host({ when: edited }), fleet.at(150)])
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", "130/1"], []])
    }))

  for (const [when, until] of [["until just before", 136], ["long after", 170]] as const) {
    test(`Nor does one that starts while that tick waits for a key that is held ${when} it`, (fleet) =>
      Effect.gen(function*() {
        yield* Effect.all([wake(fleet, old, 30, 70), fleet.at(80), fleet.host({ when: edited }), fleet.at(125)])
        yield* Effect.forkScoped(fleet.operator.withLock(Effect.sleep((until - 125) * 1_000), fleet.key))
        yield* Effect.all([fleet.at(137), fleet.host({ when: edited }), fleet.at(185)])
        assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", "130/1"], []])
      }))
  }

  test("Nor does one that stops again while a run of the old schedule delays that tick", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.all([fleet.at(30), fleet.host({ when: old, work: Effect.never }), fleet.at(80)])
      yield* Effect.andThen(fleet.host({ when: edited }), wake(fleet, edited, 135))
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1"], []])
    }))

  test("A later tick of one schedule overtakes a delayed tick of the other, without a line", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.all([fleet.at(30), fleet.host({ when: old }), fleet.host({ when: "3 * * * * *" })])
      yield* Effect.andThen(fleet.operator.withLock(fleet.at(61), fleet.key), fleet.at(80))
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["63/1"], []])
    }))
})
