/** HttpFanout between real processes and a real upstream. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { is, redis, test, ttl, workerOf } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { followersOf, upstream } from "./upstream.js"

describe("HTTP requests of several processes", () => {
  test("Identical HTTP requests from many callers in several processes reach the upstream once", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { answer, asked, url: key } = yield* upstream
      const workers = yield* Effect.forEach([0, 1, 2, 3], () => workerOf("request", { url, key, count: 50 }), {
        concurrency: 4
      })
      for (const worker of workers) worker.send("ask")
      yield* until(asked, (count) => count === 1)
      const redisKeys = yield* followersOf(url)
      yield* until(redisKeys, (count) => count === 3)
      answer()
      const got = yield* Effect.promise(() => Promise.all(workers.map((worker) => worker.next(is("got")))))
      assert.deepStrictEqual(got.map(({ bodies, count }) => [count, bodies]), got.map(() => [50, ["answer 1"]]))
      assert.strictEqual(asked(), 1)
    }))

  test("A follower sends the HTTP request again when the process that sent it is killed", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { answer, asked, url: key } = yield* upstream
      const leader = yield* workerOf("request", { url, key, count: 5 })
      leader.send("ask")
      yield* until(asked, (count) => count === 1)
      const follower = yield* workerOf("request", { url, key, count: 5 })
      follower.send("ask")
      const redisKeys = yield* followersOf(url)
      yield* until(redisKeys, (count) => count === 1)
      yield* Effect.promise(() => leader.kill())
      yield* until(asked, (count) => count === 2, 2 * ttl)
      answer()
      const got = yield* Effect.promise(() => follower.next(is("got")))
      assert.deepStrictEqual(got.bodies, ["answer 2"])
    }))
})
