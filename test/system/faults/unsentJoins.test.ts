import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { clientOf, redis, serve, test } from "../../support/faults.js"
import { until } from "../../support/until.js"

test("R36: Calls that ended while Redis was down send it nothing when it returns", () =>
  Effect.gen(function*() {
    const server = yield* redis
    const { close, commands, dlock } = yield* serve(server.url, { ttl: "1 hour", commandTimeout: "1 minute" })
    yield* Effect.promise(() => server.kill())
    yield* until(() => commands.status !== "ready")
    for (let i = 0; i < 50; i++) {
      assert.strictEqual(yield* dlock.fanout(`alone-${i}`, Effect.succeed(i), { onBackendError: "run" }), i)
      yield* Effect.flip(Effect.timeout(dlock.fanout(`impatient-${i}`, Effect.void), 1))
    }
    yield* Effect.promise(() => server.restart())
    yield* dlock.withLock(Effect.void, "key")
    // Closing sends every leave that is still due.
    yield* close
    const admin = yield* clientOf(server.url)
    assert.deepStrictEqual(yield* Effect.promise(() => admin.keys("*:flight:*")), [])
  }))
