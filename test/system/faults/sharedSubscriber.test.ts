/** Layers that open and close on a subscriber connection that stays. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Dlock from "../../../src/Dlock.js"
import * as PubSubLayer from "../../../src/PubSubLayer.js"
import * as RedisLayer from "../../../src/RedisLayer.js"
import { clientOf, redis, test } from "../../support/faults.js"
import { until } from "../../support/until.js"

const subscribed = Effect.repeat(Effect.delay(Dlock.health, 10), { until: ({ isSubscribed }) => isSubscribed })

test("A layer ends the subscriptions of those that have closed on its connection", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const admin = yield* clientOf(url)
    const visits = Effect.forEach(
      ["a", "b", "c"],
      (prefix) => Effect.provide(subscribed, Dlock.layerOptions({ prefix }))
    )
    const onlyLast = until(() => admin.pubsub("CHANNELS"), (all) => all.length === 1 && String(all[0]).startsWith("c"))
    yield* Effect.provide(
      Effect.andThen(visits, onlyLast),
      Layer.provideMerge(PubSubLayer.layer, RedisLayer.layer({ url }))
    )
  }))

// On ioredis 5, a command without an answer would keep the process alive for its `socketTimeout`.
test("A layer that closes with its connection sends no UNSUBSCRIBE", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const admin = yield* clientOf(url)
    yield* Effect.provide(subscribed, Dlock.layerRedis({ url }))
    yield* until(() => admin.pubsub("CHANNELS"), (all) => all.length === 0)
    assert.notInclude(yield* Effect.promise(() => admin.info("commandstats")), "unsubscribe")
  }))
