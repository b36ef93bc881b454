/** G122, R93 (pauses), on the test clock. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"
import { waitFor } from "../../support/until.js"
import { rejectionOf } from "../promise/support.js"
import { test } from "./fleet.js"

/** Its first tick is at 300. */
const when = "*/5 * * * *"

describe.concurrent("a paused job", () => {
  test("G122: It starts no tick in any process, also after a deploy, and then only the latest", (fleet) =>
    Effect.gen(function*() {
      const { at, host, pause, resume, starts } = fleet
      const old = yield* host()
      yield* Effect.all([host(), at(70), pause(3_600), at(150), old.shutDown, host(), at(250)])
      assert.deepStrictEqual(starts, ["60/1"])
      assert.deepStrictEqual([yield* resume, yield* resume], [true, false])
      yield* at(256)
      assert.deepStrictEqual(starts, ["60/1", "240/1"])
    }))

  test("R93: A forgotten pause ends, and the latest call counts even if it is shorter", ({ at, host, pause, starts }) =>
    Effect.gen(function*() {
      yield* Effect.all([host(), at(10), pause(3_600), pause(60), at(69)])
      assert.isEmpty(starts)
      yield* at(76)
      assert.deepStrictEqual(starts, ["60/1"])
    }))

  test("R93: A run in progress finishes, and `pause` reports it", ({ at, host, pause, state }) =>
    Effect.gen(function*() {
      yield* Effect.all([host({ work: Effect.sleep("20 seconds") }), at(65)])
      const expected = { state: "Running", latestTick: new Date(60_000), pausedUntil: new Date(665_000) } as const
      assert.deepInclude(yield* pause(600), expected)
      yield* at(90)
      assert.strictEqual(yield* state, "Succeeded")
    }))

  test("G122: A pause that is stored just before a start keeps the tick due", ({ at, host, pause, resume, starts }) =>
    Effect.gen(function*() {
      let hasPaused = false
      yield* host({
        onAdvance: (send, offer) => {
          if (hasPaused || offer?.state !== "Running") return send
          hasPaused = true
          return Effect.andThen(Effect.orDie(pause(600)), send)
        }
      })
      yield* at(90)
      assert.deepStrictEqual([hasPaused, starts], [true, []])
      yield* Effect.all([resume, at(96)])
      assert.deepStrictEqual(starts, ["60/1"])
    }))

  test("G122: A retry waits, and the failure is still shown", ({ at, failing, host, pause, resume, starts }) =>
    Effect.gen(function*() {
      yield* host({ when, work: Effect.fail("down"), retry: { times: 1, delay: "10 seconds" } })
      yield* Effect.all([at(302), pause(600), at(400)])
      assert.deepStrictEqual([starts, yield* failing], [["300/1"], 1])
      yield* Effect.all([resume, at(406)])
      assert.deepStrictEqual(starts, ["300/1", "300/2"])
    }))

  test("G122: A restart waits", ({ at, host, pause, resume, starts }) =>
    Effect.gen(function*() {
      const options = { when, work: Effect.never, recover: true }
      const old = yield* host(options)
      yield* Effect.all([at(302), pause(600), old.shutDown, host(options), at(400)])
      assert.deepStrictEqual(starts, ["300/1"])
      yield* Effect.all([resume, at(406)])
      assert.deepStrictEqual(starts, ["300/1", "300/2"])
    }))

  test("R93: `rerun` starts the tick that is due, which is not repeated afterwards", (fleet) =>
    Effect.gen(function*() {
      const { at, host, pause, resume, starts } = fleet
      const { rerun } = yield* host({ when })
      yield* Effect.all([at(10), pause(3_600), at(320)])
      assert.isTrue(yield* rerun)
      yield* at(330)
      assert.isTrue(yield* resume)
      yield* at(400)
      assert.deepStrictEqual(starts, ["300/1"])
    }))

  test("R93: It raises no alert and is not due, and a tick beyond `maxDelay` is missed afterwards", (fleet) =>
    Effect.gen(function*() {
      const { at, failing, host, lines, operator, pause, resume, starts, state } = fleet
      yield* Effect.all([host({ when, maxDelay: "30 seconds" }), at(10), pause(3_600), at(400)])
      assert.deepStrictEqual([lines(), yield* failing], [[], 0])
      const [status] = yield* Effect.provideService(Singleton.listCrons, Dlock.Dlock, operator)
      assert.deepInclude(status, { isDue: false, pausedUntil: new Date(3_610_000) })
      yield* Effect.all([resume, at(406)])
      assert.deepStrictEqual([starts, yield* state, yield* failing], [[], "Missed", 1])
    }))

  test("R93: A process that has seen the pause warns once if the store loses it", (fleet) =>
    Effect.gen(function*() {
      const { at, host, key, lines, loseRecord, pause } = fleet
      yield* Effect.all([host(), at(10), pause(3_590), at(70), loseRecord, at(130)])
      const warning = `is no longer paused, because Redis has lost its pause until 01:00:00: "${key}"`
      assert.deepStrictEqual(lines().filter((line) => line.includes("paused")), [warning])
    }))

  test("R93: It does not warn of a pause that was resumed, shortened or over", (fleet) =>
    Effect.gen(function*() {
      const { at, host, lines, loseRecord, pause, resume } = fleet
      yield* Effect.all([host(), at(10), pause(3_600), at(70), resume, at(80), pause(3_600), at(130), pause(20)])
      yield* Effect.all([at(160), loseRecord, at(250)])
      assert.isEmpty(lines().filter((line) => line.includes("paused")))
    }))
})

describe("a call of `pause` or `resume`", () => {
  it.effect("R93: It says so if the key has no cron job", () =>
    Effect.gen(function*() {
      yield* Dlock.lock("leader")
      for (const key of ["typo", "leader"]) {
        for (const call of [Effect.asVoid(Singleton.pause(key, "1 hour")), Effect.asVoid(Singleton.resume(key))]) {
          const error = yield* Effect.flip(call)
          assert.deepInclude(error, { _tag: "InvalidKeyError", reason: "NoCronJob" })
          assert.include(error.message, `no cron job with the key "${key}"`)
        }
      }
    }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

  it.effect("It needs a duration that ends", () =>
    Effect.gen(function*() {
      for (const duration of [undefined as never, 0, -1, Infinity, "366 days"] as const) {
        const exit = yield* Effect.exit(Singleton.pause("key", duration))
        assert.match(String(Exit.isFailure(exit) && Cause.squash(exit.cause)), /^TypeError.*`duration`/)
      }
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.for(["pause", "resume"])("After a lost reply, the error of `%s` does not claim that it is undone", (operation) => {
    const { message } = new Dlock.BackendError({ operation, reason: "Timeout", outcome: "Unknown", cause: "no reply" })
    assert.strictEqual(message, `${operation} failed: no reply. The job may be paused or not, so repeat this call.`)
  })

  it("It works with promises", async () => {
    await using locks = DlockPromise.make(Dlock.layerMemory)
    assert.propertyVal(await rejectionOf(locks.pause("report", "4 hours")), "reason", "NoCronJob")
    locks.cron("report", "0 3 1 1 *", () => {}, { maxRun: "1 minute", recover: false })
    await waitFor(async () => (await locks.listCrons()).length)
    const paused = await locks.pause("report", "4 hours")
    assert.instanceOf(paused.pausedUntil, Date)
    assert.deepStrictEqual(await locks.listCrons(), [paused])
    assert.isTrue(await locks.resume("report"))
    assert.notProperty((await locks.listCrons())[0], "pausedUntil")
  })
})
