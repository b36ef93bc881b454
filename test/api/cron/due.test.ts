/** Which ticks run, and who is told of the others. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { storeError, test } from "./fleet.js"

describe.concurrent("R71: due ticks", () => {
  test("One of the hosts runs each tick. Nobody queues, and between ticks nobody holds the lock", (fleet) =>
    Effect.gen(function*() {
      for (let i = 0; i < 3; i++) yield* fleet.host({ work: Effect.sleep("12 seconds"), maxDelay: "2 seconds" })
      yield* fleet.at(65)
      assert.deepInclude(yield* fleet.operator.inspect(fleet.key), { used: 1, waiting: 0 })
      yield* fleet.at(140)
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1", "120/1"], []])
      assert.deepStrictEqual([yield* fleet.isLocked, yield* fleet.failing], [false, 0])
    }))

  test("The first host runs no tick from before its start", ({ at, host, starts }) =>
    Effect.gen(function*() {
      yield* Effect.all([at(61), host(), at(120)])
      assert.deepStrictEqual(starts, ["120/1"])
    }))

  test("After a time without hosts the latest tick runs, and the gap gets one line", ({ at, host, lines, starts }) =>
    Effect.gen(function*() {
      yield* (yield* host()).shutDown
      yield* Effect.all([at(200, 10), host(), host(), at(210)])
      assert.deepStrictEqual(starts, ["180/1"])
      assert.deepStrictEqual(lines(), ["drops ticks for a later one: tick 00:03:00 replaces all since 00:01:00"])
    }))

  test("A tick that is later than `maxDelay` is missed, and fails the job until one succeeds", (fleet) =>
    Effect.gen(function*() {
      yield* (yield* fleet.host()).shutDown
      yield* Effect.all([fleet.at(140, 10), fleet.host({ maxDelay: "19 seconds" }), fleet.at(170)])
      assert.deepStrictEqual(fleet.lines(), [
        "missed a tick by more than `maxDelay`: tick 00:02:00, and all since 00:01:00"
      ])
      assert.deepStrictEqual([fleet.starts, yield* fleet.failing], [[], 1])
      yield* fleet.at(180)
      assert.deepStrictEqual([fleet.starts, yield* fleet.failing], [["180/1"], 0])
    }))

  test("A tick that falls into a long run starts straight after it", ({ at, host, starts }) =>
    Effect.gen(function*() {
      yield* Effect.all([host({ work: Effect.sleep("72 seconds") }), at(132)])
      assert.deepStrictEqual(starts, ["60/1", "120/1"])
    }))

  test("After the loss of the record, a tick that was seen does not run again", (fleet) =>
    Effect.gen(function*() {
      for (let i = 0; i < 2; i++) yield* fleet.host({ work: Effect.sleep("2 seconds") })
      yield* Effect.all([fleet.at(63), fleet.loseRecord, fleet.at(120)])
      assert.deepStrictEqual(fleet.starts, ["60/1", "120/1"])
    }))

  for (const isLost of [false, true]) {
    test(`A tick that was found locked ${isLost ? "does not run without" : "runs later with"} its record`, (fleet) =>
      Effect.gen(function*() {
        yield* fleet.host()
        yield* fleet.operator.withLock(Effect.andThen(fleet.at(62), isLost ? fleet.loseRecord : Effect.void), fleet.key)
        yield* fleet.at(70)
        assert.deepStrictEqual(fleet.starts, isLost ? [] : ["60/1"])
      }))
  }

  test("A record that is lost between ticks is back within 10 minutes", ({ at, host, loseRecord, state }) =>
    Effect.gen(function*() {
      yield* Effect.all([host({ when: "0 3 * * *" }), loseRecord, at(600, 60)])
      assert.strictEqual(yield* state, "New")
    }))

  test("Beside the old schedule, a new one begins with its next tick, and the ticks of both run", ({ at, host, starts }) =>
    Effect.gen(function*() {
      yield* Effect.all([host({ work: Effect.sleep("15 seconds") }), at(80), host({ when: "10 * * * * *" }), at(180)])
      assert.deepStrictEqual(starts, ["60/1", "120/1", "130/1", "180/1"])
    }))
})

describe.concurrent("the start of a run", () => {
  test("If its reply is lost, the job begins once a retry has returned it", ({ at, host, lines, starts }) =>
    Effect.gen(function*() {
      let losses = 3
      yield* host({
        onAdvance: (send, offer) => offer?.attempt && losses-- > 0 ? Effect.andThen(send, storeError()) : send
      })
      yield* at(61)
      assert.isEmpty(starts)
      yield* at(65)
      assert.deepStrictEqual([starts, lines()], [["60/1"], []])
    }))

  test("A holder whose start arrives after that of another does not run the job", (fleet) =>
    Effect.gen(function*() {
      const work = Effect.sleep("30 seconds")
      yield* fleet.host({
        work,
        ttl: "1 minute",
        onAdvance: (send, offer) => offer?.attempt ? Effect.delay(send, 3_000) : send
      })
      yield* Effect.all([fleet.at(61), fleet.loseLock, fleet.host({ work }), fleet.at(70)])
      assert.deepStrictEqual(fleet.starts, ["60/1"])
    }))

  test("If it is stored later than `maxDelay`, the tick is missed", ({ at, host, starts, state }) =>
    Effect.gen(function*() {
      yield* host({ maxDelay: 2_000, onAdvance: (send, offer) => offer?.attempt ? Effect.delay(send, 3_000) : send })
      yield* at(70)
      assert.deepStrictEqual([starts, yield* state], [[], "Missed"])
    }))
})

describe.concurrent("a tick that waits", () => {
  const overdue = (lines: ReadonlyArray<string>) => lines.filter((line) => line.startsWith("has waited for `maxDelay`"))

  test("Behind a run that hangs, each process says so once, also one that starts later", (fleet) =>
    Effect.gen(function*() {
      const options = { work: Effect.never, maxDelay: "30 seconds" } as const
      yield* Effect.all([fleet.host(options), fleet.host(options), fleet.at(149)])
      assert.deepStrictEqual([fleet.lines(), yield* fleet.failing], [[], 0])
      yield* Effect.all([fleet.at(220), fleet.host(options), fleet.at(226)])
      assert.deepStrictEqual([overdue(fleet.lines()).length, yield* fleet.failing], [3, 1])
    }))

  test("A process that has never reached the store goes by its own clock", ({ at, failing, host, lines }) =>
    Effect.gen(function*() {
      const { shutDown } = yield* host({ isCut: true, maxDelay: "5 seconds" })
      yield* at(130)
      assert.deepStrictEqual([lines().length, yield* failing], [1, 1])
      assert.include(overdue(lines())[0], "tick 00:01:00")
      yield* shutDown
      assert.strictEqual(yield* failing, 0)
    }))

  test("A refusal is logged once an hour", ({ at, host, lines }) =>
    Effect.gen(function*() {
      yield* Effect.all([host({ when: "0 3 * * *", onAdvance: () => storeError("Refused") }), at(5_400, 600)])
      assert.deepStrictEqual(lines().map((line) => line.includes("Redis refuses it")), [true, true])
    }))
})
