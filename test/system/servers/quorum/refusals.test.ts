/** The features that a quorum does not offer, and the sets of servers that it rejects. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import { Dlock, RedisLayer } from "../../../../src/index.js"
import { redis, redisWith, test } from "../../../support/faults.js"
import type { RedisServer } from "../../../support/redisServer.js"
import { until } from "../../../support/until.js"
import { replicated } from "../topologies.js"

const ttl = 300

const layerOn = (servers: ReadonlyArray<Pick<RedisServer, "url">>) =>
  Dlock.layerQuorum(servers.map(({ url }) => RedisLayer.layer({ url })), { ttl })

const refusalOf = <A, E>(servers: ReadonlyArray<Pick<RedisServer, "url">>, call: Effect.Effect<A, E, Dlock.Dlock>) =>
  Effect.map(Effect.flip(Effect.provide(call, layerOn(servers))), (error) => {
    assert(error instanceof Dlock.BackendError)
    assert.deepInclude(error, { reason: "Refused", outcome: "NotApplied" })
    return error.message
  })

const once = Effect.scoped(Dlock.once("k"))

describe("a quorum", () => {
  test("A quorum requires an odd number of servers, at least 3", () =>
    Effect.gen(function*() {
      const url = "redis://127.0.0.1:1"
      for (const count of [0, 1, 2, 4]) {
        const exit = yield* Effect.exit(
          Effect.scoped(Layer.build(layerOn(Array.from({ length: count }, () => ({ url })))))
        )
        assert.isTrue(Exit.isFailure(exit))
        assert.include(String(exit), `an odd number of servers, at least 3, not ${count}`)
      }
    }))

  test("A quorum refuses semaphores and `handOver`, because it cannot guarantee them", () =>
    Effect.gen(function*() {
      const servers = yield* Effect.all([redis, redis, redis])
      const permit = Effect.scoped(
        Effect.flatMap(Dlock.semaphore("s", { permits: 2 }), (semaphore) => semaphore.take())
      )
      assert.include(yield* refusalOf(servers, permit), "a quorum cannot limit a semaphore")
      const handedOver = Effect.scoped(
        Effect.flatMap(Dlock.lock("k"), (lock) => Effect.tapError(lock.handOver, () => Effect.orDie(lock.check)))
      )
      assert.include(yield* refusalOf(servers, handedOver), "a quorum cannot hand over a lock")
      // The scope has released the lock.
      yield* Effect.provide(once, layerOn(servers))
    }))

  test("A quorum refuses the same server under two names, a replica, and a server of a cluster", () =>
    Effect.gen(function*() {
      const [one, two] = yield* Effect.all([redis, redis])
      const alias = { url: one.url.replace("127.0.0.1", "localhost") }
      assert.include(yield* refusalOf([one, two, alias], once), "are one server")
      const { replicas: [replica] } = yield* replicated()
      assert.include(yield* refusalOf([one, two, replica!], once), "is a replica")
      const clustered = yield* redisWith({ args: ["--cluster-enabled", "yes"] })
      assert.include(yield* refusalOf([one, two, clustered], once), "is one server of a cluster")
    }))

  test("A quorum works again once its replica has stopped, because that is only a member that is down", () =>
    Effect.gen(function*() {
      const { replicas: [replica] } = yield* replicated()
      const context = yield* Layer.build(layerOn([yield* redis, yield* redis, replica!]))
      const attempt = () => Effect.runPromiseExit(Effect.provide(once, context))
      assert.include(String(yield* Effect.promise(attempt)), "is a replica")
      yield* Effect.promise(() => replica!.kill())
      yield* until(attempt, Exit.isSuccess, 10_000)
    }))
})
