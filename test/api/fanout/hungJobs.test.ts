/** The layer's `fanout.maxRun`, and the warning about a job that hangs without a limit. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import type { Fanout } from "../../../src/index.js"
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
        Layer.build(Singleton.cron("cron", "* * * * *", work("cron"))),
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

describe("the warning about a job that may hang", () => {
  type Start = Parameters<Parameters<typeof test>[1]>[0]

  /** A process, with the times of its warnings in seconds. */
  const logged = (start: Start, options?: Dlock.Options) =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      const process = yield* TestEdition.loggedTo(({ message }) => void lines.push(String(message)))(start(options))
      const ages = () => lines.flatMap((line) => /may hang: it has run for (\d+) s/.exec(line)?.[1] ?? []).map(Number)
      return { ...process, ages, lines }
    })

  const variants: Record<string, Fanout.Options> = {
    "no options": {},
    "`linger`": { linger: "10 seconds" },
    "`keep` and `stale`": { keep: "1 second", stale: "10 seconds" }
  }

  for (const [name, options] of Object.entries(variants)) {
    test(`G44, R60: With ${name}, each process warns once a minute`, (start) =>
      Effect.gen(function*() {
        const both = [yield* logged(start), yield* logged(start)]
        const calls = both.map(({ dlock }) => impatient(dlock.fanout("k", Effect.never, options), 150))
        yield* Effect.all(calls, { concurrency: 2 })
        for (const { ages, lines } of both) {
          assert.deepStrictEqual(ages().map((seconds) => Math.round(seconds / 10)), [6, 12])
          assert.match(lines[0]!, /^The shared job "k" may hang: .*`maxRun` on the call, or `fanout.maxRun`/)
        }
      }))
  }

  test("A process warns although its callers never overlap, and although it came late", (start) =>
    Effect.gen(function*() {
      const [leader, follower] = [yield* logged(start), yield* logged(start)]
      yield* Effect.forkScoped(leader.dlock.fanout("k", Effect.never))
      yield* Effect.sleep("100 seconds")
      yield* impatient(follower.dlock.fanout("k", Effect.never), 27, 3_000)
      assert.isEmpty(follower.lines)
      yield* impatient(follower.dlock.fanout("k", Effect.never), 3, 3_000)
      assert.deepStrictEqual([leader.ages(), follower.ages()], [[], [129]])
    }))

  test("It shows the `logName` instead of the id", (start) =>
    Effect.gen(function*() {
      const { dlock, lines } = yield* logged(start)
      const options = { ttl: 10_000, logName: "GET …" }
      yield* impatient(dlock.fanout("secret", Effect.never, options), 65)
      assert.match(lines.join(), /^The shared job "GET …" may hang/)
      assert.notInclude(lines.join(), "secret")
    }))

  const healthy: Record<string, readonly [millis: number, own: Fanout.Options, layer: Dlock.Options]> = {
    "a `maxRun`": [200_000, { maxRun: "5 minutes" }, {}],
    "the layer's `fanout.maxRun`": [200_000, {}, { fanout: { maxRun: "5 minutes" } }],
    "`maxRun: Infinity`": [200_000, { maxRun: Infinity }, {}],
    "runs of under a minute": [50_000, {}, {}]
  }

  for (const [name, [millis, own, layer]] of Object.entries(healthy)) {
    test(`A slow job with ${name} logs nothing, however many callers give up`, (start) =>
      Effect.gen(function*() {
        const both = [yield* logged(start, layer), yield* logged(start, layer)]
        const calls = both.map(({ dlock }, i) =>
          impatient(dlock.fanout("k", Effect.sleep(millis), own), 180, i === 0 ? 500 : 3_000)
        )
        yield* Effect.all(calls, { concurrency: 2 })
        assert.isEmpty(both.flatMap(({ lines }) => lines))
      }))
  }

  /** Starts a call without a timeout each second. */
  const patient = (call: Effect.Effect<unknown, unknown>, seconds: number) =>
    Effect.replicateEffect(Effect.andThen(Effect.forkScoped(call), Effect.sleep(1_000)), seconds)

  const unrenewed = { "a long `ttl`": { ttl: "1 hour", keep: 0 }, "an outage": { onBackendError: "run" } } as const

  for (const [name, options] of Object.entries({ ...variants, ...unrenewed })) {
    test(`G44, R60: With ${name}, its process warns once when ten callers have piled up after a minute`, (start) =>
      Effect.gen(function*() {
        const { cut, dlock, lines } = yield* logged(start)
        if (name === "an outage") yield* cut
        yield* patient(dlock.fanout("k", Effect.never, options), 700)
        assert.lengthOf(lines, 1)
        assert.match(
          lines[0]!,
          /^The shared job "k" may hang: it has run for 69 s, and 70 calls wait for it in this process\./
        )
      }))
  }

  test("G44, R60: Otherwise it warns after ten minutes, once for each run, and followers do not", (start) =>
    Effect.gen(function*() {
      const [leader, follower] = [yield* logged(start), yield* logged(start)]
      const call = leader.dlock.fanout("k", Effect.sleep("30 minutes"))
      const runs = yield* Effect.forkScoped(Effect.repeat(call, { times: 1 }))
      yield* Effect.delay(patient(follower.dlock.fanout("k", Effect.void), 100), 1_000)
      yield* Fiber.join(runs)
      assert.deepStrictEqual([leader.ages().map((seconds) => Math.round(seconds / 10)), follower.lines], [[60, 60], []])
    }))

  test("Jobs that hang together are all named, at most 20 in a minute", (start) =>
    Effect.gen(function*() {
      const { ages, dlock } = yield* logged(start)
      for (let id = 0; id < 30; id++) yield* Effect.forkScoped(dlock.fanout(`${id}`, Effect.never))
      yield* Effect.sleep("15 minutes")
      const minutes = ages().map((seconds) => Math.round(seconds / 60))
      assert.deepStrictEqual(minutes, [...Array(20).fill(10), ...Array(10).fill(11)])
    }))

  for (const [own, layer] of [[{ maxRun: Infinity }, {}], [{}, { fanout: { maxRun: Infinity } }]] as const) {
    test(`\`Infinity\` on the ${"maxRun" in own ? "call" : "layer"} silences a long run with waiting callers`, (start) =>
      Effect.gen(function*() {
        const { dlock, lines } = yield* logged(start, layer)
        yield* patient(dlock.fanout("k", Effect.never, own), 700)
        assert.isEmpty(lines)
      }))
  }

  test("Patient callers that are cancelled together cause no warning", (start) =>
    Effect.gen(function*() {
      const { dlock, lines } = yield* logged(start)
      yield* Effect.andThen(impatient(dlock.fanout("k", Effect.never), 1), Effect.sleep(10))
      const long = dlock.fanout("k", Effect.sleep("5 minutes"))
      yield* Effect.timeoutOption(Effect.replicateEffect(long, 20, { concurrency: 20 }), "2 minutes")
      yield* Effect.sleep(10)
      assert.isEmpty(lines)
    }))

  test("A long job with patient callers logs nothing, even if callers gave up on an earlier run", (start) =>
    Effect.gen(function*() {
      const { dlock, lines } = yield* logged(start)
      yield* impatient(dlock.fanout("k", Effect.never), 4)
      const long = dlock.fanout("k", Effect.sleep("5 minutes"))
      const patient = yield* Effect.forkScoped(Effect.replicateEffect(long, 20, { concurrency: 20 }))
      yield* Effect.delay(impatient(long, 4), "2 minutes")
      yield* Fiber.join(patient)
      assert.isEmpty(lines)
    }))
})
