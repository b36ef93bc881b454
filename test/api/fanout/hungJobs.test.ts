/** The layer's `fanout.maxRun`, and its default. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { Dlock, Singleton } from "../../../src/index.js"
import { now, test } from "../../support/virtualProcesses.js"

const hangsOnce = () => {
  let runs = 0
  return Effect.suspend(() => ++runs === 1 ? Effect.never : Effect.as(Effect.sleep(30), runs))
}

/** Starts a call with a timeout of 2 s at each interval. Returns how many have failed. */
const impatient = (call: Effect.Effect<unknown, unknown>, seconds: number, everyMillis = 500) =>
  Effect.gen(function*() {
    const start = Effect.forkScoped(Effect.isFailure(Effect.timeout(call, "2 seconds")))
    const calls = yield* Effect.replicateEffect(
      Effect.tap(start, () => Effect.sleep(everyMillis)),
      seconds * 1_000 / everyMillis
    )
    return (yield* Effect.forEach(calls, Fiber.join)).filter(Boolean).length
  })

const reasonOf = (call: Effect.Effect<unknown, unknown>) =>
  Effect.map(Effect.flip(call), (error) => error instanceof Dlock.FanoutError ? error.reason : error)

describe("the layer's `fanout.maxRun`", () => {
  const limited = { fanout: { maxRun: "5 seconds" } } as const

  test("G97, R60: It frees an id whose job hangs, for all processes", (start) =>
    Effect.gen(function*() {
      const [job, both] = [hangsOnce(), [yield* start(limited), yield* start(limited)]]
      const failures = both.map(({ dlock }) => impatient(dlock.fanout("k", job), 30))
      for (const count of yield* Effect.all(failures, { concurrency: 2 })) assert.closeTo(count, 10, 1)
    }))

  for (const [options, millis] of [[undefined, 5_000], [{ keep: 1_000 }, 5_000], [{ maxRun: 9_000 }, 9_000]] as const) {
    test(`A call with the options ${JSON.stringify(options)} fails after ${millis} ms`, (start) =>
      Effect.gen(function*() {
        const { dlock } = yield* start(limited)
        assert.strictEqual(yield* reasonOf(dlock.fanout("k", Effect.never, options)), "Interrupted")
        assert.closeTo(yield* now, millis, 5)
      }))
  }

  test("A call with `maxRun: Infinity` has no limit", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      assert.strictEqual(yield* dlock.fanout("k", Effect.delay(Effect.succeed(1), "1 hour"), { maxRun: Infinity }), 1)
    }))

  test("It ends a `push` that is never completed", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      const told: Array<boolean> = []
      yield* dlock.push("k", (exit) => Effect.sync(() => void told.push(Exit.isFailure(exit))))
      yield* Effect.sleep(5_010)
      assert.deepStrictEqual(told, [true])
    }))

  test("It ends a refresh", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      const options = { keep: 1_000, stale: "1 hour" } as const
      const stoppedAt: Array<number> = []
      const hung = Effect.onInterrupt(Effect.never, () => Effect.map(now, (at) => void stoppedAt.push(at)))
      yield* dlock.fanout("k", Effect.succeed(1), options)
      assert.strictEqual(yield* Effect.delay(dlock.fanout("k", hung, options), 2_000), 1)
      yield* Effect.sleep("1 minute")
      assert.closeTo(stoppedAt[0]!, 7_000, 5)
    }))

  test("It does not limit locks, leaders or cron jobs", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      const ended: Array<string> = []
      const work = (name: string) => Effect.delay(Effect.sync(() => void ended.push(name)), "30 seconds")
      yield* Effect.all([
        Layer.build(Singleton.cron("cron", "* * * * *", work("cron"), { maxRun: Infinity, recover: false })),
        Dlock.withLock(work("lock"), "lock"),
        Dlock.singleton("leader", work("leader")),
        Effect.sleep("40 seconds")
      ]).pipe(Effect.provideService(Dlock.Dlock, dlock))
      assert.sameMembers([...new Set(ended)], ["cron", "lock", "leader"])
    }))

  test("It can be text, and come from `Config`", () =>
    Effect.gen(function*() {
      const options = yield* Config.unwrap<Dlock.Options>({ fanout: { maxRun: Config.succeed("5s" as "5 seconds") } })
      const reason = reasonOf(Effect.provide(Dlock.fanout("k", Effect.never), Dlock.layerMemoryOptions(options)))
      assert.strictEqual(yield* reason, "Interrupted")
      assert.closeTo(yield* now, 5_000, 5)
    }))

  test("An invalid one is a defect that names it", (start) =>
    Effect.map(
      Effect.exit(start({ fanout: { maxRun: -1 } })),
      (exit) => assert.match(String(Exit.isFailure(exit) && exit.cause), /option `fanout\.maxRun`/)
    ))
})

test("G44, G97, R60: Without any option, an id whose job hangs is free again after five minutes", (start) =>
  Effect.gen(function*() {
    const [job, both] = [hangsOnce(), [yield* TestEdition.silent(start()), yield* TestEdition.silent(start())]]
    const failures = both.map(({ dlock }) => impatient(dlock.fanout("k", job), 320, 1_000))
    for (const count of yield* Effect.all(failures, { concurrency: 2 })) assert.closeTo(count, 300, 1)
  }))
