/** R82 (leftover work): the listings of docs/serverless.md, in processes that freeze when their platform would. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as fs from "node:fs"
import { patience, proxyTo, redis, serve, test } from "../../support/faults.js"
import { needsLinux } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import type { Invocation } from "./serverless.js"

const hangs = { millis: 600_000 }

const setUp = (platform: "vercel" | "lambda") =>
  Effect.gen(function*() {
    const server = yield* redis
    const proxy = yield* proxyTo(server)
    // So no round trip fits between the response and the freeze.
    proxy.delay(20)
    const { dlock } = yield* serve(server.url)
    const worker = yield* Effect.acquireRelease(
      Effect.sync(() =>
        spawnWorker(new URL("serverless.ts", import.meta.url), { args: [platform], env: { REDIS_URL: proxy.url } })
      ),
      (worker) => Effect.promise(() => worker.kill())
    )
    const invoke = (invocation: Invocation) =>
      Effect.promise(async () => {
        worker.thaw()
        worker.send(invocation)
        const { result } = await worker.next((message) => typeof message === "object")
        await waitFor(() => fs.readFileSync(`/proc/${worker.pid}/stat`, "utf8").includes(") T "))
        return result
      })
    yield* Effect.promise(() => worker.next((message) => message === "ready", patience))
    // The first invocation connects, which a busy machine may not manage within the listing's timeout.
    yield* Effect.repeat(invoke({ millis: 0 }), { until: (result) => result !== "TimeoutError" })
    const isBlocked = Effect.map(dlock.inspect("price", "flight"), ({ leader }) => leader !== undefined)
    return { dlock, invoke, isBlocked }
  })

describe.concurrent("A function whose caller has given up on a shared job", () => {
  for (const platform of ["vercel", "lambda"] as const) {
    test(`blocks nobody with the listing for ${platform}, unless its work is ignored`, (context) =>
      Effect.gen(function*() {
        needsLinux(context, "/proc")
        const { dlock, invoke, isBlocked } = yield* setUp(platform)
        assert.strictEqual(yield* invoke(hangs), "TimeoutError")
        assert.isFalse(yield* isBlocked)
        assert.strictEqual(yield* dlock.fanout("price", Effect.succeed("other")), "other")
        assert.strictEqual(yield* invoke({ millis: 0 }), "function")
        assert.strictEqual(yield* invoke({ ...hangs, ignoresWork: true }), "TimeoutError")
        assert.isTrue(yield* isBlocked)
      }))
  }

  test("responds on Lambda although that job outlasts the time limit", (context) =>
    Effect.gen(function*() {
      needsLinux(context, "/proc")
      const { invoke } = yield* setUp("lambda")
      assert.strictEqual(yield* invoke({ ...hangs, stopMillis: 600_000, limitMillis: 1_000 }), "TimeoutError")
    }))
})
