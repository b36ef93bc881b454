/** A service with the default times on each driver, for the tests of dead and slow connections. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import * as Separate from "../../support/process.js"
import { clients, effectRedisWith } from "./clients.js"
import "./preload.js"

/** No client has a timeout of its own here, so only the library can notice a dead connection. */
export const drivers = Object.entries({
  ...clients,
  "ioredis": RedisLayer.layer,
  "Effect's service": effectRedisWith((url) => ({ url }))
}).map(([name, layer]) => ({
  name,
  connect: (url: string) =>
    Effect.gen(function*() {
      const service = Separate.layer({}).pipe(Layer.provide(PubSubLayer.layer), Layer.provide(layer({ url })))
      const dlock = Context.get(yield* Layer.build(service), Dlock.Dlock)
      yield* Effect.repeat(Effect.delay(dlock.health, 10), { until: ({ isSubscribed }) => isSubscribed })
      return dlock
    })
}))
