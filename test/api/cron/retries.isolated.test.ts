/** R88 (retries and reruns), on the test clock. */
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Dlock, Singleton } from "../../../src/index.js"
import type { Fleet, HostOptions } from "./fleet.js"
import { storeError, test } from "./fleet.js"

const failing = Effect.fail("down")
const retry = { times: 3, delay: "10 seconds" } as const
/** Its first tick is at 300. */
const when = "*/5 * * * *"

/** Fails that many times, and then succeeds. */
const failingFor = (runs: number) => Effect.suspend(() => runs-- > 0 ? failing : Effect.void)

const statusIn = ({ operator, key }: Fleet) =>
  Effect.map(Effect.provideService(Singleton.listCrons, Dlock.Dlock, operator), (all) => {
    assert.deepStrictEqual(all.map((one) => one.key), [`${key}0`])
    return all[0]!
  })

describe.concurrent("`retry`", () => {
  test("R88: The delay doubles, the attempt counts up, no lock is held meanwhile, and `times` ends it", (fleet) =>
    Effect.gen(function*() {
      const { at, failing: gauge, host, isLocked, lines, starts } = fleet
      yield* Effect.all([host({ when, retry, work: failing }), host({ when, retry, work: failing })])
      for (const [attempts, second] of [309, 329, 369, 599].entries()) {
        yield* at(second)
        assert.deepStrictEqual([starts.length, yield* isLocked, yield* gauge], [attempts + 1, false, 1])
        yield* at(second + 1)
        assert.lengthOf(starts, attempts + 2)
      }
      assert.deepStrictEqual(starts, ["300/1", "300/2", "300/3", "300/4", "600/1"])
      assert.deepStrictEqual(lines().filter((line) => line.includes("retried")).slice(0, 4), [
        "will be retried: tick 00:05:00, at 00:05:10",
        "will be retried: tick 00:05:00, at 00:05:30",
        "will be retried: tick 00:05:00, at 00:06:10",
        "is not retried, because it has no retry left: tick 00:05:00"
      ])
    }))

  test("R88: A success ends the retries and the alert, and `listCrons` shows each stage", (fleet) =>
    Effect.gen(function*() {
      const { at, failing: gauge, host, starts } = fleet
      yield* host({ when, retry, work: Effect.delay(failingFor(1), 2_000), metadata: "web-1" })
      const [latestTick, nextTick] = [new Date(300_000), new Date(600_000)]
      const always = { schedule: when, timeZone: "UTC", latestTick, nextTick, isDue: false, holder: "web-1" }
      const stages = [
        [305, { state: "Failed", attempt: 1, retryAt: new Date(312_000) }, 1],
        [313, { state: "Running", attempt: 2, retryAt: null }, 1],
        [599, { state: "Succeeded", attempt: 2, retryAt: null }, 0]
      ] as const
      for (const [second, expected, isFailing] of stages) {
        yield* at(second)
        assert.deepStrictEqual(yield* statusIn(fleet), { key: `${fleet.key}0`, ...always, ...expected })
        assert.strictEqual(yield* gauge, isFailing)
      }
      assert.deepStrictEqual(starts, ["300/1", "300/2"])
    }))

  test("R88: A run over `maxRun` is retried, but not while it holds the key", ({ at, host, starts }) =>
    Effect.gen(function*() {
      const work = Effect.ensuring(Effect.never, Effect.sleep(2_500))
      yield* host({ when, retry: { times: 1, delay: 1_000 }, maxRun: 5_000, work })
      yield* at(307)
      assert.deepStrictEqual(starts, ["300/1"])
      yield* at(320)
      assert.deepStrictEqual(starts, ["300/1", "300/2"])
    }))

  for (
    const [name, options] of [["`maxDelay`", { when, maxDelay: 25_000 }], ["the next tick", {
      when: "0,25 5 * * * *"
    }]] as const
  ) {
    test(`R88: It ends at ${name}, and the log says so`, ({ at, host, lines, starts }) =>
      Effect.gen(function*() {
        yield* host({ ...options, retry, work: failingFor(2) })
        yield* at(400)
        assert.deepStrictEqual(starts.filter((one) => one.startsWith("300")), ["300/1", "300/2"])
        assert.include(
          lines(),
          "is not retried, because that would be after `maxDelay` or the next tick: tick 00:05:00"
        )
      }))
  }

  const successors = [
    ["in time runs it", 320, { retry }, ["300/1", "300/2"]],
    ["after `maxDelay` does not run it", 400, { retry }, ["300/1"]],
    ["without `retry` does not run it", 320, {}, ["300/1"]]
  ] as const
  for (const [name, second, options, expected] of successors) {
    test(`R88: After a deploy, a process that starts ${name}`, (fleet) =>
      Effect.gen(function*() {
        const { at, host, starts } = fleet
        const old = yield* host({ when, retry, maxDelay: 60_000, work: failing })
        yield* Effect.andThen(at(305), old.shutDown)
        yield* Effect.andThen(at(second), host({ when, ...options }))
        yield* at(599)
        assert.deepStrictEqual(starts, [...expected])
        assert.isNull((yield* statusIn(fleet)).retryAt)
      }))
  }

  for (const operation of ["askRelease", "forceRelease"] as const) {
    test(`R88: A run that \`${operation}\` has stopped is not retried`, ({ at, host, key, operator, starts }) =>
      Effect.gen(function*() {
        yield* host({ when, retry, recover: true, work: Effect.ensuring(Effect.never, Effect.die("clean-up")) })
        yield* Effect.andThen(at(302), operator[operation](key))
        yield* at(599)
        assert.deepStrictEqual(starts, ["300/1"])
      }))
  }

  for (const delay of [1_000, 20_000]) {
    test(`R81, R88: After ${delay} ms it goes to another process, unless there is none`, ({ at, host, starts }) =>
      Effect.gen(function*() {
        const options = { when, retry: { times: 1, delay }, standsBack: true }
        let sickRuns = 0
        yield* host({ ...options, work: Effect.delay(Effect.suspend(() => (sickRuns++, failing)), 2_200) })
        yield* at(301, 0.25)
        const healthy = yield* host(options)
        yield* at(330, 0.25)
        assert.deepStrictEqual([sickRuns, ...starts], [1, "300/1", "300/2"])
        yield* Effect.andThen(healthy.shutDown, at(599))
        yield* at(630, 0.25)
        assert.deepStrictEqual([sickRuns, ...starts.slice(2)], [3, "600/1", "600/2"])
      }))
  }

  test("R88: A failure that an outage has kept from Redis is retried, even after `Unfinished`", (fleet) =>
    Effect.gen(function*() {
      const { at, host, starts, state } = fleet
      const { link } = yield* host({ when, retry, work: Effect.delay(failingFor(1), 1_500) })
      yield* at(301)
      link.isCut = true
      yield* Effect.andThen(host({ when, retry }), at(316))
      assert.strictEqual(yield* state, "Unfinished")
      link.isCut = false
      yield* at(330)
      assert.deepStrictEqual([yield* state, ...starts], ["Succeeded", "300/1", "300/2"])
    }))

  test("R88: With `recover`, an outage uses the one restart, and then the retries", ({ at, host, starts, state }) =>
    Effect.gen(function*() {
      const work = Effect.suspend(() => starts.length < 4 ? storeError() : Effect.void)
      yield* Effect.andThen(host({ when, retry, recover: true, work }), at(400))
      assert.deepStrictEqual([yield* state, starts.length], ["Succeeded", 4])
    }))

  test("R88: A lone process retries a tick whose attempt never stops", ({ at, host, starts, state }) =>
    Effect.gen(function*() {
      const work = Effect.suspend(() =>
        starts.length === 1 ? Effect.ensuring(Effect.never, Effect.sleep(60_000)) : Effect.void
      )
      yield* Effect.andThen(host({ when, retry, maxRun: 5_000, work }), at(330))
      assert.deepStrictEqual([yield* state, ...starts], ["Succeeded", "300/1", "300/2"])
      yield* at(371)
      assert.deepStrictEqual([yield* state, starts.length], ["Succeeded", 2])
    }))

  test("R88: A retry that no process has started in time is logged once, before the next tick", ({ at, host, lines, starts }) =>
    Effect.gen(function*() {
      const { shutDown } = yield* host({ when, retry, maxDelay: 25_000, work: failing })
      yield* Effect.all([at(305), shutDown, at(330), host({ when, retry }), at(590)])
      assert.deepStrictEqual(starts, ["300/1"])
      assert.deepStrictEqual(lines().filter((line) => line.includes("not retried")), [
        "is not retried, because no process could start the retry in time: tick 00:05:00"
      ])
    }))

  test("R88: A shutdown restarts a retry only with `recover`, which uses up no retry", ({ at, host, starts }) =>
    Effect.gen(function*() {
      const options = { when, recover: true, retry: { times: 2, delay: 10_000 } }
      const old = yield* host({ ...options, work: Effect.delay(failing, 5_000) })
      yield* Effect.andThen(at(317), old.shutDown)
      yield* Effect.andThen(host({ ...options, work: failing }), at(599))
      assert.deepStrictEqual(starts, ["300/1", "300/2", "300/3", "300/4"])
    }))
})

describe.concurrent("Without `maxDelay`", () => {
  /** Its tick is at minute 5. */
  const nightly = { when: "5 0 * * *", maxRun: "2 hours", ttl: "1 hour", recover: true } as const
  const toMinute = ({ at }: Fleet, minute: number) => at(minute * 60, 300)

  const retries = [
    ["Each retry gets the `maxRun` and the delay of the attempts before it", {}, [10, 30, 70]],
    ["But a given one limits all", { maxDelay: "1 hour" }, []]
  ] as const
  for (const [name, given, delays] of retries) {
    test(`R88: ${name}`, (fleet) =>
      Effect.gen(function*() {
        const untils: Array<number> = []
        const onAdvance: HostOptions["onAdvance"] = (send, offer) => {
          if (offer?.retry) untils.push(offer.retry.until / 60_000)
          return send
        }
        const work = Effect.delay(failing, "70 minutes")
        yield* fleet.host({ ...nightly, ...given, retry: { times: 3, delay: "10 minutes" }, work, onAdvance })
        yield* toMinute(fleet, 400)
        assert.deepStrictEqual(untils, delays.map((minutes, i) => 5 + 60 + 120 * (i + 1) + minutes))
        assert.lengthOf(fleet.starts, delays.length + 1)
      }))
  }

  const returns = [
    ["a first start has an hour", 0, 70, "Missed"],
    ["a restart also has one `maxRun`", 75, 180, "Succeeded"],
    ["a restart has no time for retries that have not come", 75, 190, "Unfinished"]
  ] as const
  for (const [name, from, to, expected] of returns) {
    test(`R72: ${name}`, (fleet) =>
      Effect.gen(function*() {
        const { shutDown } = yield* fleet.host({ ...nightly, retry, work: Effect.never })
        yield* Effect.all([toMinute(fleet, from), shutDown, toMinute(fleet, to)])
        yield* Effect.andThen(fleet.host({ ...nightly, retry }), toMinute(fleet, to + 5))
        assert.strictEqual(yield* fleet.state, expected)
      }))
  }

  test("R72: a run that always causes a shutdown gives up", (fleet) =>
    Effect.gen(function*() {
      for (const minute of [80, 140, 200, 205]) {
        const { shutDown } = yield* fleet.host({ ...nightly, work: Effect.never })
        yield* Effect.andThen(toMinute(fleet, minute), shutDown)
      }
      assert.deepStrictEqual([yield* fleet.state, fleet.starts.length], ["Unfinished", 3])
    }))
})

describe.concurrent("The late end of a lost attempt", () => {
  /** Attempt 1 fails at 301, and is cut off until it has lost its lock. Returns its link. */
  const failUnheard = ({ at, host }: Fleet, options: HostOptions) =>
    Effect.gen(function*() {
      const { link } = yield* host({ ...options, work: Effect.delay(failing, 1_500) })
      yield* at(301)
      link.isCut = true
      return link
    })

  for (const [name, given] of [["with", { retry }], ["without", {}]] as const) {
    test(`R72: does not replace the restart, ${name} \`retry\`, so an operator can stop the tick`, (fleet) =>
      Effect.gen(function*() {
        const { at, failing: gauge, host, key, operator, starts, state } = fleet
        const options = { when, recover: true, ...given }
        const link = yield* failUnheard(fleet, options)
        yield* Effect.andThen(host({ ...options, work: Effect.never }), at(316))
        link.isCut = false
        yield* at(330)
        assert.deepInclude(yield* statusIn(fleet), { state: "Running", attempt: 2 })
        assert.strictEqual(yield* gauge, 0)
        yield* Effect.andThen(operator.askRelease(key), at(400))
        assert.deepStrictEqual([yield* state, ...starts], ["Cancelled", "300/1", "300/2"])
      }))
  }

  test("R72: prevents the restart if it is stored just before that", (fleet) =>
    Effect.gen(function*() {
      const link = yield* failUnheard(fleet, { when, recover: true })
      const onAdvance: HostOptions["onAdvance"] = (send, offer) => {
        if (offer?.attempt !== 2) return send
        link.isCut = false
        return Effect.delay(send, 3_000)
      }
      yield* Effect.andThen(fleet.host({ when, recover: true, onAdvance }), fleet.at(330))
      assert.deepStrictEqual([yield* fleet.state, ...fleet.starts], ["Failed", "300/1"])
    }))
})

describe.concurrent("`rerun`", () => {
  test("R88: It runs a failed tick after `maxDelay`, records the result, and ends the alert", (fleet) =>
    Effect.gen(function*() {
      const { at, failing: gauge, host, starts, state } = fleet
      const { rerun } = yield* host({ when, maxDelay: 5_000, work: Effect.delay(failingFor(1), 2_000) })
      assert.isFalse(yield* rerun)
      yield* at(301)
      assert.isFalse(yield* rerun)
      yield* at(400)
      assert.deepStrictEqual([yield* gauge, yield* rerun, yield* state, yield* rerun], [1, true, "Running", false])
      yield* at(410)
      assert.deepStrictEqual([yield* gauge, yield* state, yield* rerun], [0, "Succeeded", false])
      assert.deepStrictEqual(starts, ["300/1", "300/2"])
    }))

  test("R88: A missed tick runs as attempt 1", ({ at, host, starts }) =>
    Effect.gen(function*() {
      yield* Effect.andThen((yield* host({ when })).shutDown, at(400))
      // The schedule has not yet stored that the tick was missed.
      const onAdvance: HostOptions["onAdvance"] = (send, offer) =>
        offer?.state === "Missed" ? Effect.delay(send, 700) : send
      const { rerun } = yield* host({ when, maxDelay: 5_000, onAdvance })
      const call = yield* Effect.forkScoped(rerun)
      yield* at(403, 0.5)
      assert.deepStrictEqual([yield* Fiber.join(call), ...starts], [true, "300/1"])
    }))

  test("R88: Two calls that have both seen the failure run the job once, even if that fails at once", (fleet) =>
    Effect.gen(function*() {
      const { at, host, key, operator, starts } = fleet
      const hosts = yield* Effect.all([host({ when, work: failing }), host({ when, work: failing })])
      yield* at(310)
      yield* Effect.forkScoped(operator.withLock(Effect.sleep(1_200), key))
      yield* at(311)
      const calls = yield* Effect.forkScoped(Effect.all(hosts.map(({ rerun }) => rerun), { concurrency: 2 }))
      yield* at(320, 0.5)
      assert.sameMembers(yield* Fiber.join(calls), [true, false])
      assert.deepStrictEqual(starts, ["300/1", "300/2"])
    }))

  test("R88: It gives up on a key that stays locked", ({ at, host, key, operator, starts }) =>
    Effect.gen(function*() {
      const { rerun } = yield* host({ when, work: failing })
      yield* Effect.andThen(at(310), Effect.andThen(operator.lock(key), at(311)))
      const call = yield* Effect.forkScoped(rerun)
      yield* at(317, 0.5)
      assert.deepStrictEqual([yield* Fiber.join(call), ...starts], [false, "300/1"])
    }))

  test("R88: Its failure is retried, although its process was asleep until the next tick", (fleet) =>
    Effect.gen(function*() {
      const { at, host, key, operator, starts } = fleet
      const work = Effect.suspend(() =>
        starts.length === 1 ? Effect.never : starts.length === 2 ? failing : Effect.void
      )
      const { rerun } = yield* host({ when, retry, work })
      yield* Effect.andThen(at(302), operator.askRelease(key))
      yield* Effect.andThen(at(320), rerun)
      yield* at(331)
      assert.deepStrictEqual(starts, ["300/1", "300/2", "300/3"])
    }))

  test("R88: Another process restarts it within 30 seconds", ({ at, host, starts }) =>
    Effect.gen(function*() {
      const work = Effect.suspend(() =>
        starts.length === 1 ? failing : starts.length === 2 ? Effect.never : Effect.void
      )
      const start = host({ when, recover: true, work })
      const [{ rerun, shutDown }] = yield* Effect.all([start, start])
      yield* Effect.all([at(310), rerun, shutDown, at(341)])
      assert.deepStrictEqual(starts, ["300/1", "300/2", "300/3"])
    }))

  test("R88: A shutdown stops its run", ({ at, host, isLocked, state }) =>
    Effect.gen(function*() {
      const { rerun, shutDown } = yield* host({ when, work: Effect.andThen(failingFor(1), Effect.never) })
      yield* Effect.all([at(310), rerun, shutDown, at(311)])
      assert.deepStrictEqual([yield* state, yield* isLocked], ["Stopped", false])
    }))

  test("It fails if Redis does not answer, and dies in a process without the job", ({ at, host, key, operator }) =>
    Effect.gen(function*() {
      let isDown = false
      const { rerun, shutDown } = yield* host({
        when,
        work: failing,
        onAdvance: (send) => isDown ? storeError() : send
      })
      yield* at(310)
      isDown = true
      assert.deepInclude(yield* Effect.flip(rerun), { _tag: "BackendError", reason: "Unreachable" })
      yield* shutDown
      for (const call of [rerun, Effect.provideService(Singleton.rerun(key), Dlock.Dlock, operator)]) {
        const cause = yield* Effect.flip(Effect.sandbox(call))
        assert.match(String(Cause.squash(cause)), /^TypeError: .*found no cron job ".*" in this process/)
      }
    }))
})
