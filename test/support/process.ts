/** Stands in for one process of an application, so that a test can run several in one real process. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { Dlock, PubSubLayer, RedisLayer } from "../../src/index.js"
import * as Assembly from "../../src/internal/service.js"

export const makeStores = (options: Dlock.Options) =>
  Effect.gen(function*() {
    return yield* Assembly.makeStores({
      redis: yield* RedisLayer.Redis,
      pubSub: yield* PubSubLayer.PubSub,
      prefix: options.prefix ?? "dlock",
      commandTimeout: Duration.fromInputUnsafe(options.commandTimeout ?? "5 seconds"),
      ...Assembly.graceOf(options),
      replicas: Assembly.replicasOf(options),
      inboxId: randomUUID()
    })
  })

/** `Dlock.layerOptions` in its own realm, so that calls of one simulated process do not see the locks of another. */
export const layer = (options: Dlock.Options) =>
  Layer.effect(Dlock.Dlock, Effect.flatMap(makeStores(options), (stores) => Assembly.make(stores, options)))
