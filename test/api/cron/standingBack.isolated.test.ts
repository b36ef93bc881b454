/** After a failed run, a host leaves the next ticks to the others first. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { Dlock, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import type { HostOptions } from "./fleet.js"
import { test } from "./fleet.js"

const broken = Effect.fail("broken")
const near: HostOptions = { standsBack: true }
const far: HostOptions = { standsBack: true, onAdvance: (send) => Effect.delay(send, 100) }

/** A job that records how many seconds after its minute each run began, and fails in the chosen runs. */
const recording = (fails: (run: number) => boolean, work: Effect.Effect<unknown> = Effect.void) => {
  const late: Array<number> = []
  const job = Effect.flatMap(Clock.currentTimeMillis, (now) => {
    const run = late.push(now % 60_000 / 1_000)
    return Effect.andThen(work, fails(run) ? broken : Effect.void)
  })
  return { job, late }
}

// Concurrent, because the test clock of Effect 3 waits for some milliseconds of real time at each step.
describe.concurrent("R81: a host whose last run has failed", () => {
  for (const [how, work] of Object.entries({ "fails": broken, "hangs past the next tick": Effect.never })) {
    test(`It leaves ten ticks to a slower host if its job ${how}, and then tries again`, ({ at, host, starts }) =>
      Effect.gen(function*() {
        const [sick, healthy] = [recording(() => true), recording(() => false)]
        yield* host({ ...near, work: Effect.andThen(Effect.ignore(sick.job), work), maxRun: "62 seconds" })
        yield* host({ ...far, work: healthy.job })
        yield* at(11 * 60 + 30, 5)
        assert.deepStrictEqual([sick.late.length, healthy.late.length, starts.length], [1, 10, 11])
        yield* at(13 * 60 + 30, 5)
        assert.lengthOf(sick.late, 2)
      }))
  }

  test("Alone, it starts a second late until a run succeeds", ({ at, host }) =>
    Effect.gen(function*() {
      const { job, late } = recording((run) => run === 2 || run === 3)
      yield* Effect.andThen(host({ ...near, work: job }), at(330, 5))
      assert.deepStrictEqual(late.map(Math.round), [0, 0, 1, 1, 0])
    }))

  test("It does not wait if it has woken up over a second late anyway", ({ at, host }) =>
    Effect.gen(function*() {
      const { job, late } = recording(() => true)
      yield* Effect.andThen(host({ ...near, work: job, onAdvance: (send) => Effect.delay(send, 2_000) }), at(140, 1))
      assert.closeTo(late[1]!, late[0]!, 0.01)
    }))

  test("It does not wait if `maxDelay` is ten seconds or less", ({ at, host }) =>
    Effect.gen(function*() {
      const { job, late } = recording(() => true)
      yield* Effect.andThen(host({ ...near, work: job, maxDelay: "10 seconds" }), at(190, 5))
      assert.deepStrictEqual(late, [0, 0, 0])
    }))

  for (const maxDelay of [11_000, 3_600_000]) {
    test(`Alone, it loses no tick although each run fails just before the next, with a \`maxDelay\` of ${maxDelay} ms`, ({ at, host, lines, starts }) =>
      Effect.gen(function*() {
        const { job, late } = recording(() => true, Effect.sleep(59_900))
        yield* Effect.andThen(host({ ...near, work: job, maxDelay }), at(25 * 60 + 59, 1))
        assert.deepStrictEqual(starts, Array.from({ length: 25 }, (_, i) => `${60 * (i + 1)}/1`))
        assert.isAtMost(Math.max(...late), 1)
        assert.isEmpty(lines().filter((line) => !line.startsWith("failed")))
      }))
  }

  test("Alone, it gets no later from tick to tick after one run has overrun", ({ at, host }) =>
    Effect.gen(function*() {
      const { job, late } = recording(
        () => true,
        Effect.suspend(() => Effect.sleep(late.length === 1 ? 61_000 : 57_000))
      )
      yield* Effect.andThen(host({ ...near, work: job }), at(8 * 60 + 30, 1))
      assert.isAtMost(Math.max(...late), 9)
      assert.isAtMost(late.at(-1)!, 1)
    }))

  test("It does not wait after an overrun if the next tick comes before the others have polled", ({ at, host }) =>
    Effect.gen(function*() {
      const { job, late } = recording(() => true, Effect.sleep(5_000))
      yield* Effect.andThen(host({ ...near, work: job, when: "*/4 * * * * *" }), at(15, 0.25))
      assert.deepStrictEqual(late, [4, 9, 14])
    }))

  test("It keeps the ticks while its hung runs end less than ten seconds before the next", ({ at, host }) =>
    Effect.gen(function*() {
      const [sick, healthy] = [recording(() => true, Effect.never), recording(() => false)]
      const terms = { when: "*/12 * * * * *", maxRun: 15_600 }
      yield* host({ ...near, ...terms, work: sick.job })
      yield* host({ ...far, ...terms, work: healthy.job })
      yield* at(100, 1)
      assert.deepStrictEqual([sick.late.length, healthy.late.length], [6, 0])
    }))

  test("It waits for at most an eighth of the time between two ticks", ({ at, host }) =>
    Effect.gen(function*() {
      const { job, late } = recording(() => true)
      yield* Effect.andThen(host({ ...near, work: job, when: "*/4 * * * * *" }), at(9, 0.125))
      assert.closeTo(late[1]!, 8.375, 0.125)
    }))

  test("It waits that long also after a retry that has failed just before the tick", ({ at, host }) =>
    Effect.gen(function*() {
      const { job, late } = recording(() => true)
      const terms = { when: "*/4 * * * * *", retry: { times: 1, delay: 3_900 } }
      yield* Effect.andThen(host({ ...near, ...terms, work: job }), at(9, 0.125))
      assert.closeTo(late[1]!, 7.95, 0.05)
      assert.closeTo(late[2]!, 8.375, 0.125)
    }))

  test("Alone, it loses no tick of a job that runs every second", ({ at, host, starts }) =>
    Effect.gen(function*() {
      yield* Effect.andThen(host({ ...near, work: broken, when: "* * * * * *" }), at(4.875, 0.125))
      assert.deepStrictEqual(starts, ["1/1", "2/1", "3/1", "4/1"])
    }))

  test("Alone, it restarts a run with `recover` without waiting", ({ at, host, loseLock, starts }) =>
    Effect.gen(function*() {
      const { job, late } = recording((run) => run === 1, Effect.sleep(20_000))
      yield* Effect.all([host({ ...near, work: job, recover: true }), at(125), loseLock, at(160)])
      assert.deepStrictEqual(starts, ["60/1", "120/1", "120/2"])
      assert.isAtMost(late[2]!, 6)
    }))

  test("It stops waiting after a tick that another host has left unfinished", ({ at, host }) =>
    Effect.gen(function*() {
      const { job, late } = recording((run) => run === 1)
      yield* Effect.andThen(host({ ...near, work: job }), at(70, 5))
      const { shutDown } = yield* host({ ...far, work: Effect.never })
      yield* Effect.all([at(130, 5), shutDown, at(190, 5)])
      assert.deepStrictEqual(late, [0, 0])
    }))

  test("After an outage in all hosts, a new one that is sick takes few ticks", ({ at, host }) =>
    Effect.gen(function*() {
      let isDown = true
      const [healthy, sick] = [recording(() => isDown), recording(() => true)]
      for (let i = 0; i < 3; i++) yield* host({ ...far, work: healthy.job })
      yield* at(6 * 60 + 30, 10)
      isDown = false
      yield* Effect.andThen(host({ ...near, work: sick.job }), at(30 * 60 + 30, 10))
      assert.isAtMost(sick.late.length, 8)
    }))

  it.effect("`layerMemory` never waits", () => {
    const { job, late } = recording(() => true)
    return Effect.provide(TestClock.adjust("190 seconds"), Singleton.cron("k", "* * * * *", job, plainCron)).pipe(
      Effect.provide(Dlock.layerMemory),
      TestEdition.silent,
      Effect.map(() => assert.deepStrictEqual(late, [0, 0, 0]))
    )
  })
})
