/** One reply or message resumes many callers, and none of them may continue as another one. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { AsyncLocalStorage } from "node:async_hooks"
import { newKey, redis } from "./world.js"

redis.test("Callers of `withLock` and `fanout` keep their own AsyncLocalStorage", () =>
  Effect.gen(function*() {
    const { dlock } = yield* Effect.flatten(redis.makeServer)
    const key = yield* newKey
    const storage = new AsyncLocalStorage<string>()
    const users = ["a", "b", "c", "d"]
    const calls: ReadonlyArray<(user: string) => Effect.Effect<unknown, unknown>> = [
      (user) => dlock.withLock(Effect.void, key + user),
      () => dlock.withLock(Effect.void, key),
      (user) => dlock.fanout(key + user, Effect.void),
      () => dlock.fanout(key, Effect.void)
    ]
    for (const call of calls) {
      const run = (user: string) => Effect.runPromise(Effect.map(call(user), () => storage.getStore()))
      const seen = yield* Effect.promise(() => Promise.all(users.map((user) => storage.run(user, run, user))))
      assert.deepStrictEqual(seen, users)
    }
  }))

redis.test("A job has the AsyncLocalStorage of its own caller, although another caller has opened the flight", () =>
  Effect.gen(function*() {
    const { dlock } = yield* Effect.flatten(redis.makeServer)
    const id = yield* newKey
    const storage = new AsyncLocalStorage<string>()
    const call = (user: string) =>
      storage.run(user, () => Effect.runFork(dlock.fanout(id, Effect.sync(() => `${user} ${storage.getStore()}`))))
    const [first, second] = [call("a"), call("b")]
    yield* Fiber.interrupt(first)
    assert.strictEqual(yield* Fiber.join(second), "b b")
  }))
