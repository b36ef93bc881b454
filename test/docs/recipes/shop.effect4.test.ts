/** The jobs of examples/shop.ts on a test clock, which can stop halfway through a call, and reach the next night. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import { Effect, Fiber, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { TestClock } from "effect/testing"
import { Nightly, rate, report } from "../../../examples/shop.js"

const test = (name: string, body: (count: (text: string) => number) => Effect.Effect<void, unknown, Dlock.Dlock>) =>
  it.effect(name, () => {
    const lines: Array<string> = []
    return body((text) => lines.filter((line) => line.includes(text)).length).pipe(
      Effect.provide(Dlock.layerMemory),
      TestEdition.loggedTo(({ cause, message }) => void lines.push(`${String(message)} ${cause}`))
    )
  })

const forkMany = <A, E, R>(count: number, call: Effect.Effect<A, E, R>) =>
  Effect.forkChild(Effect.replicateEffect(call, count, { concurrency: "unbounded" }))

test("rate: a backlog whose clients have left is gone within 6 seconds", () =>
  Effect.gen(function*() {
    const clients = yield* forkMany(100, rate)
    yield* TestClock.adjust("100 millis")
    yield* Effect.forkChild(Fiber.interrupt(clients), { startImmediately: true })
    assert.include(yield* Dlock.inspect("rates-api", "semaphore"), { used: 3, waiting: 97 })
    yield* TestClock.adjust("5900 millis")
    assert.include(yield* Dlock.inspect("rates-api", "semaphore"), { used: 0, waiting: 0 })
  }))

test("rate: a lost permit fails the call, and is logged", (count) =>
  Effect.gen(function*() {
    const call = yield* Effect.forkChild(Effect.flip(rate))
    yield* TestClock.adjust("100 millis")
    yield* Dlock.forceRelease("rates-api", "semaphore")
    assert.strictEqual((yield* Fiber.join(call))._tag, "LockLostError")
    assert.strictEqual(count("LockLostError"), 1)
  }))

test("report: a backlog shares the first run, even if the caller that started it leaves", () =>
  Effect.gen(function*() {
    const first = yield* Effect.forkChild(report)
    yield* TestClock.adjust("200 millis")
    const backlog = yield* forkMany(100, report)
    yield* TestClock.adjust("200 millis")
    yield* Fiber.interrupt(first)
    yield* TestClock.adjust("100 millis")
    assert.deepStrictEqual(yield* Fiber.join(backlog), Array(100).fill({ visits: 42 }))
  }))

test("Nightly: three replicas run it once a night, without errors, until they shut down", (count) =>
  Effect.gen(function*() {
    const replicas = yield* forkMany(3, Layer.launch(Layer.fresh(Nightly)))
    yield* TestClock.adjust("2 days")
    yield* Fiber.interrupt(replicas)
    yield* TestClock.adjust("1 day")
    assert.deepStrictEqual([count("cleaning up"), count("A cron job")], [2, 0])
  }))
