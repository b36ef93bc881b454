/** What docs/guarantees.md says of races on Effect 3. A timeout, which the listings put inside the lock, must be safe. */
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/TestClock"
import { Dlock } from "../../src/index.js"
import { runForkedFibers } from "../../test/support/until.js"

type Call = (job: Effect.Effect<void>) => Effect.Effect<unknown, unknown, Dlock.Dlock>

const raced = Effect.raceFirst(Effect.sleep("1 hour"))

const calls: ReadonlyArray<readonly [string, Call, boolean]> = [
  ["a timeout inside the lock", (job) => job.pipe(Effect.timeout("1 hour"), Dlock.withLock("k")), true],
  ["a race inside the lock", (job) => job.pipe(raced, Dlock.withLock("k")), false],
  ["a race around the lock", (job) => job.pipe(Dlock.withLock("k"), raced), true]
]

for (const [name, call, isHeld] of calls) {
  it.effect(`An interrupted call with ${name} ${isHeld ? "keeps" : "releases"} it during the job's finalizer`, () =>
    Effect.gen(function*() {
      const [started, stopping] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
      const cleanUp = Effect.andThen(Deferred.succeed(stopping, undefined), Effect.sleep("1 second"))
      const job = Deferred.succeed(started, undefined).pipe(Effect.andThen(Effect.never), Effect.ensuring(cleanUp))
      const calling = yield* Effect.fork(call(job))
      yield* Deferred.await(started)
      yield* Fiber.interruptFork(calling)
      yield* Deferred.await(stopping)
      yield* runForkedFibers
      const { used } = yield* Dlock.inspect("k")
      yield* TestClock.adjust("1 second")
      assert.strictEqual(used > 0, isHeld)
    }).pipe(Effect.provide(Dlock.layerMemory)))
}
