/** A leader that hangs, with real processes. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { redis, serve, test } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"

const isRound = (message: unknown) => message === "round"

describe.concurrent("G119: a leader whose round and clean-up hang", () => {
  for (const api of ["Effect", "promises"]) {
    test(`With ${api}, it is logged and replaced, and can still shut down`, () =>
      Effect.gen(function*() {
        const { url } = yield* redis
        const { dlock } = yield* serve(url)
        const start = Effect.acquireRelease(
          Effect.sync(() => spawnWorker(new URL("hungLeader.ts", import.meta.url), { args: [api, url] })),
          (worker) => Effect.promise(() => worker.kill())
        )
        const leader = yield* start
        yield* Effect.promise(() => leader.next(isRound))
        const standby = yield* start
        yield* until(async () => (await Effect.runPromise(dlock.inspect("outbox"))).waiting === 1)
        assert.isEmpty(standby.messages)

        leader.send("hang")
        yield* Effect.promise(() => standby.next(isRound))
        yield* until(() => /a round exceeded `maxRun`.*A cancelled round is still running/s.test(leader.output()))
        leader.send("stop")
        assert.deepStrictEqual(yield* Effect.promise(() => leader.exited), { code: 0, signal: null })
      }))
  }
})
