/** node-redis writes its commands only after the current turn of the event loop. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { vi } from "vitest"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { redisUrl } from "../../support/needs.js"
import { load } from "./clients.js"

it.live.each(["redis", "redis5"] as const)(
  "R51: Busy callers send their two calls in different turns, so Redis runs one while the others continue (%s)",
  (name) =>
    Effect.gen(function*() {
      const { createClient } = yield* Effect.promise(() => load(name))
      const client = createClient({ url: redisUrl() })
      yield* Effect.acquireRelease(Effect.promise(() => client.connect()), () => Effect.sync(() => client.destroy()))
      const dlock = yield* Layer.build(
        Dlock.layer.pipe(Layer.provide(PubSubLayer.layer), Layer.provide(RedisLayer.layerNodeRedis(client)))
      )
      const keys = Array.from({ length: 16 }, () => randomUUID())
      const cycles = (times: number) =>
        Effect.forEach(keys, (key) => Effect.replicateEffect(Effect.scoped(Dlock.once(key)), times), {
          concurrency: "unbounded"
        }).pipe(Effect.provide(dlock))
      yield* cycles(2)

      const send = client.sendCommand.bind(client)
      let [calls, writes, isUnwritten] = [0, 0, false]
      vi.spyOn(client, "sendCommand").mockImplementation((...args) => {
        calls++
        if (!isUnwritten) writes++
        isUnwritten = true
        setImmediate(() => isUnwritten = false)
        return send(...args)
      })
      yield* cycles(50)
      assert.isAtLeast(calls, 150)
      assert.isAbove(writes / calls, 0.9)
    }).pipe(Effect.scoped)
)
