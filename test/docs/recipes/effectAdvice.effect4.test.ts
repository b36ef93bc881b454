/** What the manual says of hung holders, batches, payments and writes. */
import { assert, it } from "@effect/vitest"
import { Effect, Fiber, Option } from "effect"
import { Dlock } from "effect-dlock"
import { TestClock } from "effect/testing"

it.effect("With `maxHold`, a holder that hangs does not make the others skip forever", () =>
  Effect.gen(function*() {
    const holder = Effect.scoped(Effect.andThen(Dlock.once("import", { maxHold: "1 minute" }), Effect.never))
    yield* Effect.forkChild(Effect.ignore(holder), { startImmediately: true })
    const isRun = Effect.map(Dlock.withLockIfAvailable(Effect.void, "import"), Option.isSome)
    yield* TestClock.adjust("59 seconds")
    assert.isFalse(yield* isRun)
    yield* TestClock.adjust("2 seconds")
    assert.isTrue(yield* isRun)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect.each([["1 hour", 200], [undefined, 5]] as const)(
  "With `stale` %s, a batch that reads five ids at a time has %i loads running",
  ([stale, expected]) =>
    Effect.gen(function*() {
      const ids = Array.from({ length: 200 }, (_, id) => `id:${id}`)
      for (const id of ids) yield* Dlock.fanout(id, Effect.succeed(1), { keep: "1 second", stale: "1 hour" })
      yield* TestClock.adjust("2 seconds")
      let loads = 0
      const load = Effect.andThen(Effect.sync(() => loads++), Effect.never)
      const read = (id: string) => Dlock.fanout(id, load, { keep: "1 second", stale })
      yield* Effect.forkChild(Effect.forEach(ids, read, { concurrency: 5 }))
      for (let step = 0; step < 200; step++) yield* TestClock.adjust(1)
      assert.strictEqual(loads, expected)
    }).pipe(Effect.provide(Dlock.layerMemory))
)

it.effect.each([["3 seconds", true], ["1 hour", false]] as const)(
  "A shutdown waits for an uninterruptible payment of %s, but not beyond its timeout",
  ([duration, expected]) =>
    Effect.gen(function*() {
      let isCharged = false
      const charge = Effect.andThen(Effect.sleep(duration), Effect.sync(() => isCharged = true))
      const payment = charge.pipe(Effect.timeout("5 seconds"), Effect.uninterruptible, Dlock.withLock("customer"))
      const request = yield* Effect.forkChild(payment)
      yield* TestClock.adjust("1 second")
      const shutdown = yield* Effect.forkChild(Fiber.interrupt(request))
      yield* TestClock.adjust("5 seconds")
      yield* Fiber.join(shutdown)
      assert.strictEqual(isCharged, expected)
    }).pipe(Effect.provide(Dlock.layerMemory))
)

it.effect.each([[false, "old"], [true, "new"]] as const)(
  "If a write and its `forget` are uninterruptible (%s), a disconnect leaves the %s row to be read",
  ([isUninterruptible, expected]) =>
    Effect.gen(function*() {
      let row = "old"
      const read = Dlock.fanout("row", Effect.sync(() => row), { keep: "1 hour" })
      const write = Effect.andThen(Effect.sync(() => row = "new"), Effect.sleep("2 seconds")) // the reply is slow
      const update = Effect.andThen(write, Dlock.forget("row"))
      yield* read
      const request = yield* Effect.forkChild(isUninterruptible ? Effect.uninterruptible(update) : update)
      yield* TestClock.adjust("1 second")
      yield* Effect.forkChild(Fiber.interrupt(request), { startImmediately: true })
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* read, expected)
    }).pipe(Effect.provide(Dlock.layerMemory))
)
