/** G102: a call that does not take the cached result delays no call that does. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { now, test } from "../../support/virtualProcesses.js"

const cached = { keep: "1 hour" } as const

describe.each([["no `keep`", {}], ["a shorter `keep`", { keep: 100 }]] as const)("a call with %s", (_, options) => {
  test("G102: Its run does not delay or fail a hit in its process", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      yield* dlock.fanout("id", Effect.succeed("rates"), cached)
      yield* Effect.sleep(200)
      yield* Effect.forkScoped(dlock.fanout("id", Effect.delay(Effect.fail("down"), 2_000), options))
      yield* Effect.sleep(100)
      assert.strictEqual(yield* dlock.fanout("id", Effect.die("cached"), cached), "rates")
      assert.strictEqual(yield* now, 300)
    }))
})
