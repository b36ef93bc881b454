/** The holder's sleep and the waiter's `wait` end in one instant. Only Effect 4 resumes the holder before the next timer. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Assembly from "../../../src/internal/service.js"
import { settleFibers } from "../../internal/lease/fakeStore.js"

for (const ttl of [10_000, 30_000]) {
  it.effect(`R74: In memory, a grant in the last instant of \`wait\` counts, with a ttl of ${ttl} ms`, () =>
    Effect.gen(function*() {
      const dlock = yield* Assembly.makeMemory({ ttl })
      const call = dlock.withLock(Effect.as(Effect.sleep(1_000), "ran"), "k", { wait: 1_000 })
      const both = yield* Effect.forkChild(Effect.all([call, call], { concurrency: 2 }))
      yield* Effect.replicateEffect(Effect.andThen(settleFibers, TestClock.adjust(1_000)), 3)
      assert.deepStrictEqual(yield* Fiber.join(both), ["ran", "ran"])
    }))
}
