/** The manual's advice for overload, each beside the program that ignores it. In memory, on the test clock. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { Dlock } from "effect-dlock"
import { TestClock } from "effect/testing"
import * as Random from "../../simulation/random.js"

type Work = Effect.Effect<void>

const busy = Effect.sleep(100)

/**
 * Starts a call every 23 ms for nine seconds, which is four times what one key can serve. Returns how often `work` has
 * finished in the last six seconds, in which a key has room for 60.
 */
const finished = (call: (work: Work, n: number) => Effect.Effect<unknown, unknown, Dlock.Dlock>) =>
  Effect.gen(function*() {
    let count = 0
    const work = Effect.map(busy, () => void count++)
    for (let n = 0; n < 390; n++) {
      if (n === 130) count = 0
      yield* Effect.forkChild(Effect.ignore(call(work, n)))
      yield* TestClock.adjust(23)
    }
    return count
  }).pipe(Effect.provide(Dlock.layerMemory))

it.effect("A timeout around `withLock` interrupts nearly every job, unless `wait` is half of it", () =>
  Effect.gen(function*() {
    const withWait = (wait?: number) => finished((work) => Effect.timeout(Dlock.withLock(work, "k", { wait }), 1_000))
    assert.isBelow(yield* withWait(), 6)
    assert.isAbove(yield* withWait(500), 54)
  }))

for (const limit of ["a timeout", "maxRun"]) {
  it.effect(`Under ${limit}, a permit inside a job keeps the cache cold, unless it has a short \`wait\``, () =>
    Effect.gen(function*() {
      const withWait = (wait?: number) =>
        finished((work, n) => {
          const job = Effect.flatMap(Dlock.semaphore("s", { permits: 1, wait }), (s) => s.withPermits(1)(work))
          const [maxRun, timeout] = limit === "maxRun" ? [1_000, 5_000] : [5_000, 1_000]
          return Effect.timeout(Dlock.fanout(`${n}`, job, { keep: "1 hour", maxRun }), timeout)
        })
      assert.isBelow(yield* withWait(), 6)
      assert.isAbove(yield* withWait(500), 54)
    }))
}

it.effect("A hot key of `withMulti` blocks the other keys, unless it sorts first", () =>
  Effect.gen(function*() {
    const bystanders = (hot: string) =>
      finished((work, n) => {
        const customer = `customer:${n % 11}`
        return n % 4 === 0
          ? Dlock.withLock(work, customer, { wait: 200 })
          : Dlock.withMulti(busy, [customer, hot], { wait: 2_000 })
      })
    assert.isBelow(yield* bystanders("merchant"), 20)
    assert.isAbove(yield* bystanders("bank"), 60)
  }))

it.effect("`withMulti` finishes more jobs if the process limits its calls", () =>
  Effect.gen(function*() {
    const withLimit = (limit: number) => {
      let calls = 0
      const random = Random.make(1)
      const transfer = (work: Work) =>
        Effect.suspend(() => {
          if (calls >= limit) return Effect.void
          calls++
          const accounts = new Set<string>()
          while (accounts.size < 2) accounts.add(random.pick([..."0123456789"]))
          return Effect.ensuring(Dlock.withMulti(work, [...accounts], { wait: 1_000 }), Effect.sync(() => calls--))
        })
      return finished((work) => Effect.replicateEffect(Effect.ignore(transfer(work)), 4, { concurrency: 4 }))
    }
    assert.isAbove(yield* withLimit(12), 1.2 * (yield* withLimit(Infinity)))
  }))

it.effect("With `wait`, large requests starve under overload", () =>
  Effect.gen(function*() {
    const everyTenth = (permits: number) =>
      finished((work, n) =>
        Effect.flatMap(
          Dlock.semaphore("s", { permits: 3, wait: 500 }),
          (s) => n % 10 === 0 ? s.withPermits(permits)(work) : s.withPermits(1)(Effect.sleep(100 + n % 7 * 10))
        )
      )
    assert.isBelow(yield* everyTenth(3), (yield* everyTenth(1)) / 4)
  }))
