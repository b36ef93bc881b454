/** The contracts of the store ports, on each client. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { randomUUID } from "node:crypto"
import { PubSubLayer, RedisLayer } from "../../../src/index.js"
import { inboxOf, make } from "../../../src/internal/redis/redisStore.js"
import { keysOf, openClient } from "../../store/backends.js"
import type { Server } from "../../store/clients.js"
import { restartIfSlow } from "../../store/clients.js"
import * as FlightSuite from "../../store/flights/flights.suite.js"
import { suite } from "../../store/leases.suite.js"
import { elapse } from "../../support/elapse.js"
import { nextTold } from "../../support/inbox.js"
import { longLimit } from "../../support/longLimit.js"
import { redisUrl } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import { clients } from "./clients.js"
import "./preload.js"

const url = redisUrl()

const serverOn = (layer: Layer.Layer<RedisLayer.Redis>): Effect.Effect<Server, never, Scope.Scope> =>
  Effect.gen(function*() {
    const admin = yield* openClient(url)
    const connect = Effect.gen(function*() {
      const ear = yield* Scope.fork(yield* Effect.scope, "sequential")
      const commands = yield* Layer.build(layer)
      const messages = yield* Layer.buildWithScope(
        Layer.provide(PubSubLayer.layer, Layer.succeedContext(commands)),
        ear
      )
      const inboxId = randomUUID()
      const { store } = yield* make({
        redis: Context.get(commands, RedisLayer.Redis),
        pubSub: Context.get(messages, PubSubLayer.PubSub),
        prefix: "test",
        commandTimeout: Duration.millis(longLimit),
        inboxId
      })
      assert.deepStrictEqual(yield* nextTold(store.inbox), { _tag: "Subscribed" })
      yield* store.inspect({ kind: "lock", key: inboxId })
      const unheard = () => admin.pubsub("NUMSUB", inboxOf("test", inboxId)).then((reply) => reply[1] === 0)
      return { store, deafen: Effect.andThen(Scope.close(ear, Exit.void), Effect.promise(() => waitFor(unheard))) }
    })
    return {
      connect: TestEdition.silent(Effect.orDie(connect)),
      lose: (target) => Effect.promise(() => admin.del(...keysOf(target)))
    }
  })

const options = {
  theorem: (name: string, body: () => Effect.Effect<void, unknown, Scope.Scope>) =>
    it.live(name, () => restartIfSlow(body())),
  elapse
}

describe.concurrent("side by side", () => {
  for (const [name, layer] of Object.entries(clients)) {
    suite(name, serverOn(layer({ url })), options)
    FlightSuite.suite(name, serverOn(layer({ url })), options)
  }
})
