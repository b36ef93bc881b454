/** The queue that spreads jobs over turns of the event loop, and what happens to a job that waits in it. */
import * as Edition from "#edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { setImmediate } from "node:timers/promises"
import { makeAdmit } from "../../../src/internal/cron/admission.js"
import type { Fleet } from "../../api/cron/fleet.js"
import { storeError, test } from "../../api/cron/fleet.js"
import { admitAfter } from "../../support/admitAfter.js"

describe("R73: the queue", () => {
  it.for([
    { millis: 0, patience: Infinity, expected: [16, 16, 8] },
    { millis: 5, patience: Infinity, expected: [10, 10, 10, 10] },
    { millis: 50, patience: Infinity, expected: Array<number>(40).fill(1) },
    { millis: 0, patience: 0, expected: [40] },
    { millis: 0, patience: 1_000, expected: [16, 24] },
    { millis: 50, patience: 2_000, expected: [1, 1, 10, 10, 10, 8] }
  ])(
    "It spreads 40 jobs of $millis ms over turns, in order, if they are overdue after $patience ms",
    async ({ expected, millis, patience }) => {
      let now = 0
      const [admit, order, turns] = [makeAdmit(() => now), Array<number>(), Array<number>()]
      const all = Array.from({ length: 40 }, (_, i) => i)
      for (const i of all) void Effect.runPromise(admit(patience)).then(() => (now += millis, order.push(i)))
      for (let seen = 0; seen < 40; seen = order.length) {
        // What else the process does between two turns must not use up their time.
        now += 1_000
        await setImmediate()
        turns.push(order.length - seen)
      }
      assert.deepStrictEqual([order, turns], [all, expected])
    }
  )

  it("Jobs whose start is stored go first, but each turn also admits one that wakes up", async () => {
    const admit = makeAdmit(() => 0)
    const waking = Array.from({ length: 40 }, () => Effect.runFork(admit(Infinity)))
    const started = Array.from({ length: 20 }, () => Effect.runFork(admit(Infinity, new AbortController().signal)))
    for (const expected of [[1, 15], [12, 20], [28, 20]]) {
      await setImmediate()
      assert.deepStrictEqual([waking, started].map((fibers) => fibers.filter(Edition.hasEnded).length), expected)
    }
  })

  it("A job that is interrupted or told to stop leaves it, and uses up no place", async () => {
    const [admit, stop] = [makeAdmit(() => 0), new AbortController()]
    const interrupted = Array.from({ length: 100 }, () => Effect.runFork(admit(Infinity)))
    const stopped = Effect.runPromise(admit(Infinity, stop.signal))
    const others = Array.from({ length: 16 }, () => Effect.runFork(admit(Infinity)))
    interrupted.forEach(Edition.interrupt)
    stop.abort()
    await Promise.all([stopped, Effect.runPromise(admit(Infinity, stop.signal))])
    assert.isFalse(others.some(Edition.hasEnded))
    await setImmediate()
    assert.isTrue(others.every(Edition.hasEnded))
  })
})

/** With this `maxDelay`, the start is stored at second 60, and the job waits until second 70. */
const slow = { admit: admitAfter(() => 10_000), maxDelay: 59_000 }

/** Notes the patience of each wait in seconds, and admits the job after three. */
const noting = (seen: Array<number>) => (patienceMillis: number) => {
  seen.push(Math.round(patienceMillis / 1_000))
  return Effect.sleep(3_000)
}

describe("R73: a job that waits for admission", () => {
  test("`maxRun` begins after the wait, and `maxDelay` is not checked again", ({ at, host, starts, state }) =>
    Effect.gen(function*() {
      yield* Effect.all([host({ ...slow, maxDelay: 1_000, maxRun: 5_000, work: Effect.sleep(4_000) }), at(69)])
      assert.deepStrictEqual([starts, yield* state], [[], "Running"])
      yield* at(75)
      assert.deepStrictEqual([starts, yield* state], [["60/1"], "Succeeded"])
    }))

  test("With a `maxDelay` of a minute it also waits when it wakes up, but not for its first read", (fleet) =>
    Effect.gen(function*() {
      const { link } = yield* Effect.tap(fleet.host({ ...slow, maxDelay: 60_000, isCut: true }), () => fleet.at(1))
      link.isCut = false
      for (const [second, state] of [[2, "New"], [69, "New"], [71, "Running"], [81, "Succeeded"]] as const) {
        assert.strictEqual(yield* Effect.andThen(fleet.at(second), fleet.state), state)
      }
    }))

  const patiences = [
    ["half the time between its ticks, counted over both waits", {}, [30, 27, 30, 27]],
    ["half the time between frequent ticks, and then waits only once", { when: "*/20 * * * * *" }, [10, 10, 10, 10]],
    ["half its `maxDelay`, until its start is stored", { when: "1 * * * *", maxDelay: 80_000 }, [40, 1_797]],
    ["no time at all if its last run has made it late", { work: Effect.sleep(55_000) }, [30, 27, -31]]
  ] as const
  for (const [title, options, seconds] of patiences) {
    test(`It is overdue after ${title}`, ({ at, host }) =>
      Effect.gen(function*() {
        const seen: Array<number> = []
        yield* Effect.all([host({ ...options, admit: noting(seen) }), at(124)])
        assert.deepStrictEqual(seen.slice(0, 4), [...seconds])
      }))
  }

  test("A new process queues before it stores a due start, for the time that the tick has left", (fleet) =>
    Effect.gen(function*() {
      const { shutDown } = yield* fleet.host()
      const seen: Array<number> = []
      yield* Effect.all([fleet.at(1), shutDown, fleet.at(80), fleet.host({ admit: noting(seen) }), fleet.at(82)])
      assert.deepStrictEqual([seen, yield* fleet.state], [[10], "New"])
      yield* fleet.at(90)
      assert.deepStrictEqual([seen, fleet.starts], [[10, 27], ["60/1"]])
    }))

  test("A release on request ends its tick without waiting", ({ at, host, key, operator, starts, state }) =>
    Effect.gen(function*() {
      yield* Effect.all([host(slow), at(61), operator.askRelease(key), at(62)])
      assert.strictEqual(yield* state, "Cancelled")
      yield* at(90)
      assert.isEmpty(starts)
    }))
})

describe("R72: a tick whose job was never called", () => {
  const stopWhileWaiting = ({ at, host }: Fleet, second: number, recover = false) =>
    Effect.gen(function*() {
      const { shutDown } = yield* host({ ...slow, recover })
      yield* at(second)
      yield* Fiber.join(yield* shutDown)
    })

  test("It stays due through shutdowns, and its job sees a first attempt", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.all([stopWhileWaiting(fleet, 61), stopWhileWaiting(fleet, 62)])
      assert.include(yield* fleet.record, { state: "Stopped", attempt: 2, fence: 0 })
      yield* Effect.all([fleet.host(), fleet.at(90)])
      assert.deepStrictEqual([fleet.starts, yield* fleet.state, fleet.lines()], [["60/1"], "Succeeded", []])
    }))

  test("It stays due after the loss of its lock", ({ at, host, lines, loseLock, starts }) =>
    Effect.gen(function*() {
      yield* Effect.all([host(slow), at(61), loseLock, at(90)])
      assert.deepStrictEqual([starts, lines()], [["60/1"], []])
    }))

  test("It is missed after `maxDelay`", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.all([stopWhileWaiting(fleet, 65), fleet.host({ maxDelay: 1_000 }), fleet.at(90)])
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [[], [
        "missed a tick by more than `maxDelay`: tick 00:01:00"
      ]])
    }))

  test("An unconfirmed start is not marked, because it may be that of another process", (fleet) =>
    Effect.gen(function*() {
      const { shutDown } = yield* fleet.host({
        onAdvance: (send, offer) => offer?.state === "Running" ? Effect.andThen(send, storeError()) : send
      })
      yield* Effect.all([fleet.at(61), shutDown, fleet.at(63)])
      assert.deepStrictEqual([fleet.starts, yield* fleet.state], [[], "Running"])
    }))

  test("A repeat is not marked, so a deploy that turns `recover` off does not call the job again", (fleet) =>
    Effect.gen(function*() {
      const { shutDown } = yield* fleet.host({ recover: true, work: Effect.never })
      yield* Effect.all([fleet.at(61), shutDown, stopWhileWaiting(fleet, 63, true), fleet.host(), fleet.at(90)])
      assert.deepStrictEqual(fleet.starts, ["60/1"])
      assert.include(yield* fleet.record, { state: "Unfinished", attempt: 2 })
    }))
})
