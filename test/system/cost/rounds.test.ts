/** What the rounds of a leader cost Redis. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock, Singleton } from "../../../src/index.js"
import { connectRedis } from "../../store/backends.js"
import { redis } from "../../support/redisServer.js"
import { until } from "../../support/until.js"

it.live("G119: A round costs Redis no command", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const { client } = yield* connectRedis(url)
    const commands = Effect.promise(async () =>
      (await client.info("commandstats")).match(/cmdstat_(?!info|ping)\S+?:calls=\d+/g)
    )
    const dlock = yield* Layer.build(Dlock.layerRedis({ url, ttl: "10 minutes" }))
    yield* Effect.provide(Effect.repeat(Dlock.health, { until: ({ isSubscribed }) => isSubscribed }), dlock)
    let rounds = 0
    const leader = Singleton.layer("k", Effect.sync(() => rounds++), { every: 10, maxRun: "1 minute" })
    yield* Effect.provide(Layer.build(leader), dlock)
    yield* until(() => rounds >= 10)
    const [before, from] = [yield* commands, rounds]
    yield* until(() => rounds >= from + 50)
    assert.isNotEmpty(before)
    assert.deepStrictEqual(yield* commands, before)
  }))
