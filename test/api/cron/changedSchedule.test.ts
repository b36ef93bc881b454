/** R71: which ticks run after a change of schedule. The old schedule ticks at each full minute. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Fleet, HostOptions } from "./fleet.js"
import { test } from "./fleet.js"

const [old, edited, earlier] = ["* * * * *", "10 * * * * *", "50 * * * * *"]

/** A host is up between these two seconds. */
const wake = ({ at, host }: Fleet, when: string, from: number, until = from + 5, options?: HostOptions) =>
  Effect.gen(function*() {
    yield* at(from)
    const { shutDown } = yield* host({ when, ...options })
    yield* Effect.andThen(at(until), shutDown)
  })

describe.concurrent("a fleet that is never up at a tick", () => {
  const beforeEdit = (fleet: Fleet) => Effect.andThen(wake(fleet, old, 30), wake(fleet, old, 90))

  for (const [when, starts] of [[edited, ["130/1", "190/1"]], [earlier, ["110/1", "170/1"]]] as const) {
    test(`After an edit to ${when}, each run is made up`, (fleet) =>
      Effect.gen(function*() {
        yield* Effect.all([beforeEdit(fleet), wake(fleet, when, 150), wake(fleet, when, 210)])
        assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", ...starts], []])
      }))
  }

  test("So is the first run of a job", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.andThen(wake(fleet, old, 30), wake(fleet, edited, 90))
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["70/1"], []])
    }))

  test("Two schedules that take turns, as after a rollback, run once a minute together", (fleet) =>
    Effect.gen(function*() {
      yield* beforeEdit(fleet)
      for (const [second, when] of [[100, edited], [140, edited], [150, old], [200, old], [210, edited]] as const) {
        yield* wake(fleet, when, second)
      }
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", "130/1", "180/1"], []])
    }))

  test("A tick that is nearer to the last run than to the one that is owed does not run", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.andThen(beforeEdit(fleet), wake(fleet, edited, 122))
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1"], []])
    }))

  test("An owed run that is later than `maxDelay` is logged", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.andThen(beforeEdit(fleet), wake(fleet, edited, 150, 155, { maxDelay: "15 seconds" }))
      assert.deepStrictEqual(fleet.starts, ["60/1"])
      assert.deepStrictEqual(fleet.lines(), ["missed a tick by more than `maxDelay`: tick 00:02:10"])
    }))

  test("A tick before the old schedule's is never called missed, so a rollback still runs that", (fleet) =>
    Effect.gen(function*() {
      const options = { maxDelay: "15 seconds" } as const
      yield* Effect.all([
        beforeEdit(fleet),
        wake(fleet, earlier, 126, 128, options),
        wake(fleet, old, 130, 135, options)
      ])
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", "120/1"], []])
    }))

  test("An owed run replaces a restart", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.andThen(wake(fleet, old, 30), wake(fleet, old, 90, 95, { work: Effect.never, recover: true }))
      yield* wake(fleet, edited, 150, 155, { recover: true })
      assert.deepStrictEqual(fleet.starts, ["60/1", "130/1"])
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
