/** What docs/semaphores.md says of a reader that waits for another reader. */
import { assert, it } from "@effect/vitest"
import { Deferred, Effect, Fiber } from "effect"
import { Dlock } from "effect-dlock"
import { TestClock } from "effect/testing"

it.effect.each(
  [
    ["ends if no writer arrives", false, ["service", "reader"]],
    ["deadlocks if a writer queues between them", true, []]
  ] as const
)("A reader that waits for another reader %s", ([, hasWriter, expected]) =>
  Effect.gen(function*() {
    const prices = yield* Dlock.readWriteLock("prices")
    const ended: Array<string> = []
    const end = (name: string) => Effect.sync(() => void ended.push(name))
    const request = yield* Deferred.make<void>()
    const service = yield* Effect.forkChild(Effect.andThen(Deferred.await(request), prices.withRead(end("service"))))
    yield* Effect.forkChild(prices.withRead(Effect.andThen(Fiber.join(service), end("reader"))))
    yield* TestClock.adjust("1 second")
    if (hasWriter) yield* Effect.forkChild(prices.withWrite(end("writer")))
    yield* TestClock.adjust("1 second")
    yield* Deferred.succeed(request, undefined)
    for (let second = 0; second < 120; second++) yield* TestClock.adjust("1 second")
    assert.deepStrictEqual<ReadonlyArray<string>>(ended, expected)
  }).pipe(Effect.provide(Dlock.layerMemory)))
