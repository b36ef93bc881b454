/** Effect's service on a client that rejects every command, in words that the library does not know. */
import { assert } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { redis, serve, test } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { load } from "./clients.js"

/** A process in database 3, where another one has the key "held". Its client has just begun to reject commands. */
const setup = (words: string) =>
  Effect.gen(function*() {
    const { url } = yield* redis
    yield* (yield* serve(`${url}/3`, { ttl: 60_000 })).dlock.once("held")
    const { layer } = yield* Effect.promise(() => load("@effect/platform-node/NodeRedis"))
    const { Redis } = yield* Effect.promise(() => load("effect/persistence/Redis"))
    const real = yield* Effect.provide(Redis, yield* Effect.orDie(Layer.build(layer({ url }))))
    yield* real.send("SELECT", "3")
    const works = { client: true, pool: true }
    const failures = { client: 0, pool: 0 }
    const through = <A, E, R>(part: keyof typeof works, effect: Effect.Effect<A, E, R>) =>
      Effect.suspend((): Effect.Effect<A, E | Error, R> => {
        if (works[part]) return effect
        failures[part]++
        return Effect.fail(new Error(words))
      })
    const service: typeof real = {
      ...real,
      send: (...args) => through("client", real.send(...args)),
      reserve: through("pool", real.reserve)
    }
    const connection = RedisLayer.layerEffectRedis(Effect.succeed(service))
    const context = yield* Layer.build(Dlock.layer.pipe(Layer.provide(PubSubLayer.layer), Layer.provide(connection)))
    const isFree = (key: string) =>
      Effect.map(Context.get(context, Dlock.Dlock).withLockIfAvailable(Effect.void, key), Option.isSome)
    yield* isFree("free")
    works.client = false
    return { answers: Effect.forEach(["free", "held"], isFree), failures, works }
  })

for (const words of ["Connection has failed", "no more attempts"]) {
  test(`G17, R53: the first call after a client has given up with "${words}" succeeds, in its database`, () =>
    Effect.gen(function*() {
      const { answers } = yield* setup(words)
      assert.deepStrictEqual(yield* answers, [true, false])
    }))
}

for (const part of ["client", "pool"] as const) {
  test(`G17, R53: a call succeeds if only the service's ${part} recovers from an outage`, () =>
    Effect.gen(function*() {
      const { answers, failures, works } = yield* setup("Connection has failed")
      works.pool = false
      const recover = Effect.map(until(() => failures.pool >= 2), () => works[part] = true)
      const [found] = yield* Effect.all([answers, recover], { concurrency: 2 })
      assert.deepStrictEqual(found, [true, false])
    }))
}
