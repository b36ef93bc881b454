/** One timer for many deadlines, and the checks of the subscription. */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { vi } from "vitest"
import { makeAlarm } from "../../../src/internal/timing/alarm.js"
import { monotonic } from "../../../src/internal/timing/clock.js"
import { sleep } from "../../../src/internal/timing/clock.js"
import { Prober } from "../../../src/internal/timing/prober.js"
import { settleFibers } from "../lease/fakeStore.js"

/** An alarm that notes when it rang. `next` says when it rings again. */
const setup = (next: (rungBefore: number) => number = () => Infinity) =>
  Effect.gen(function*() {
    const clock = yield* Effect.clockWith(Effect.succeed)
    const now = () => monotonic(clock)
    const start = now()
    const rang: Array<number> = []
    const alarm = yield* makeAlarm(() => {
      rang.push(now() - start)
      return start + next(rang.length - 1)
    })
    const pass = (millis: number) => Effect.andThen(TestClock.adjust(millis), settleFibers)
    return { rang, pass, at: (millis: number) => alarm.notLaterThan(start + millis), notLaterThan: alarm.notLaterThan }
  })

describe("an alarm", () => {
  it.effect("An alarm rings once, at the earliest of several times, whatever their order", () =>
    Effect.gen(function*() {
      for (const order of [[300, 100, 200], [100, 200, 300], [200, 300, 100]]) {
        const { at, pass, rang } = yield* setup()
        for (const millis of order) at(millis)
        yield* pass(99)
        assert.deepStrictEqual(rang, [])
        yield* pass(1_000)
        assert.deepStrictEqual(rang, [100])
      }
    }))

  it.effect("An alarm can be moved to an earlier time, and rings again when `onTick` says", () =>
    Effect.gen(function*() {
      const { at, pass, rang } = yield* setup((rungBefore) => rungBefore === 0 ? 500 : Infinity)
      at(1_000)
      yield* pass(50)
      at(60)
      yield* pass(10)
      assert.deepStrictEqual(rang, [60])
      yield* pass(439)
      assert.deepStrictEqual(rang, [60])
      yield* pass(1_000)
      assert.deepStrictEqual(rang, [60, 500])
    }))

  it.effect("An alarm for a time in the past rings right after the step that set it", () =>
    Effect.gen(function*() {
      const { at, pass, rang } = yield* setup()
      yield* pass(10)
      at(5)
      assert.deepStrictEqual(rang, [])
      yield* settleFibers
      assert.deepStrictEqual(rang, [10])
    }))

  it.effect("An alarm that is set while it rings rings again afterwards", () =>
    Effect.gen(function*() {
      let inside = 0
      const { at, notLaterThan, rang } = yield* setup((rungBefore) => {
        if (rungBefore === 0) {
          notLaterThan(-Infinity)
          inside = rang.length
        }
        return Infinity
      })
      at(0)
      yield* settleFibers
      assert.strictEqual(inside, 1)
      assert.deepStrictEqual(rang, [0, 0])
    }))

  it.effect("An alarm that is moved several times while it rings sets one timer", () =>
    Effect.gen(function*() {
      const { at, pass, rang } = yield* setup((rungBefore) => {
        if (rungBefore === 0) [900, 700, 300].forEach(at)
        return rungBefore === 0 ? 500 : Infinity
      })
      at(100)
      yield* settleFibers
      const sleep = vi.spyOn(yield* Effect.clockWith(Effect.succeed), "sleep")
      yield* pass(1_000)
      assert.deepStrictEqual(rang, [100, 300])
      const timers = sleep.mock.calls.map(([duration]) => Duration.toMillis(duration)).filter((millis) => millis > 0)
      assert.deepStrictEqual(timers, [200])
    }))

  it.effect("An alarm does not ring after its scope has closed", () =>
    Effect.gen(function*() {
      const scope = yield* Scope.make()
      const { at, pass, rang } = yield* Scope.provide(setup(), scope)
      at(10)
      yield* Scope.close(scope, Exit.void)
      at(5)
      yield* pass(100)
      assert.deepStrictEqual(rang, [])
    }))
})

it("A sleep of forty days ends, though no timer counts to more than 24.8 days", async () => {
  const day = 24 * 60 * 60 * 1_000
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] })
  try {
    let isOver = false
    const sleeper = Effect.andThen(sleep(40 * day), Effect.sync(() => isOver = true))
    void Effect.runPromise(sleeper)
    await vi.advanceTimersByTimeAsync(40 * day - 1)
    assert.isFalse(isOver)
    await vi.advanceTimersByTimeAsync(1)
    assert.isTrue(isOver)
  } finally {
    vi.useRealTimers()
  }
})

describe("the checks of the subscription", () => {
  const setup = () => {
    const probes: Array<number> = []
    let now = 0
    const prober = new Prober(() => probes.push(now))
    return {
      probes,
      /** Adds `more` waiting calls at `from`. The alarm rings whenever a check is due. */
      wait: (more: number, from: number, until: number) => {
        let next = prober.addWaiters(more, from)
        for (now = from; now < until; now++) if (now >= next) next = prober.tick(now)
      }
    }
  }

  it("G9: The subscription is checked every 500 ms while a call waits, but not in the first 100 ms", () => {
    const { probes, wait } = setup()
    wait(1, 10_000, 11_200)
    wait(-1, 11_200, 20_000)
    assert.deepStrictEqual(probes, [10_100, 10_600, 11_100])
  })

  it("G9: The subscription is checked during short waits too, after the first one", () => {
    const { probes, wait } = setup()
    for (let at = 1_000; at <= 4_000; at += 1_000) {
      wait(1, at, at + 50)
      wait(-1, at + 50, at + 1_000)
    }
    assert.deepStrictEqual(probes, [2_000, 4_000])
  })
})
