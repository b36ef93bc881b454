/** The memory store answers at once, so each step of a chain begins and ends on the stack of another one. */
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Dlock from "../../../src/Dlock.js"

const length = 800

it.live("A job can wait for another job, in a chain of any length", () => {
  const count = (left: number): Effect.Effect<number, never, Dlock.Dlock> =>
    left === 0
      ? Effect.succeed(0)
      : Effect.orDie(Dlock.fanout(`id ${left}`, Effect.suspend(() => Effect.map(count(left - 1), (n) => n + 1))))
  return Effect.provide(Effect.map(count(length), (counted) => assert.strictEqual(counted, length)), Dlock.layerMemory)
})

it.live("The holder of a lock can wait for another lock, in a chain of any length", () =>
  Effect.gen(function*() {
    const scope = yield* Scope.make()
    yield* Scope.provide(Dlock.lock("key 0"), scope)
    const link = (at: number) => Dlock.withLock(Dlock.withLock(Effect.succeed(at), `key ${at}`), `key ${at + 1}`)
    const places = Array.from({ length }, (_, at) => at)
    const chain = yield* Effect.forkChild(Effect.forEach(places, link, { concurrency: "unbounded" }))
    while ((yield* Dlock.inspect(`key ${length - 1}`)).waiting === 0) yield* Effect.yieldNow
    yield* Scope.close(scope, Exit.void)
    assert.deepStrictEqual(yield* Fiber.join(chain), places)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.live("The callback of a push can complete the next push, in a chain of any length", () =>
  Effect.gen(function*() {
    const ended = yield* Deferred.make<number>()
    let pushed = 0
    const next: Effect.Effect<void, never, Dlock.Dlock> = Effect.suspend(() =>
      pushed === length
        ? Effect.asVoid(Deferred.succeed(ended, pushed))
        : Dlock.push<void, never, Dlock.Dlock>(`id ${pushed++}`, () => next).pipe(
          Effect.flatMap(({ complete }) => complete(Exit.void)),
          Effect.scoped,
          Effect.orDie
        )
    )
    yield* next
    assert.strictEqual(yield* Deferred.await(ended), length)
  }).pipe(Effect.provide(Dlock.layerMemory)))
