/** R88 (retries and reruns), in real processes. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Dlock, Singleton } from "../../../src/index.js"
import { dueTick } from "../../support/dueTick.js"
import { redis, test } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"

test("R88: The next release runs the retry of a process that was shut down", () =>
  Effect.gen(function*() {
    const server = yield* redis
    const env = { REDIS_URL: server.url, SCHEDULE: yield* dueTick(server, "bill") }
    const start = (FAILS: string) =>
      Effect.acquireRelease(
        Effect.sync(() => spawnWorker(new URL("cronRetryWorker.ts", import.meta.url), { env: { ...env, FAILS } })),
        ({ kill }) => Effect.promise(() => kill())
      )
    const list = () => Effect.runPromise(Effect.provide(Singleton.listCrons, Dlock.layerRedis({ url: server.url })))

    const old = yield* start("yes")
    yield* until(old.output, (text) => text.includes("will be retried"))
    assert.deepStrictEqual(yield* Effect.promise(() => old.kill("SIGTERM")), { code: 0, signal: null })
    const [failed] = yield* Effect.promise(list)
    assert.deepInclude(failed, { state: "Failed", attempt: 1 })

    const next = yield* start("")
    yield* until(list, ([status]) => status?.state === "Succeeded")
    assert.isAtLeast(Date.now(), failed!.retryAt!.getTime())
    yield* until(next.output, (text) => text.includes(`attempt 2 at ${failed!.latestTick!.getTime()}`))
  }))
