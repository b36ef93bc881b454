/**
 * The subscriber connection to Redis. A process needs one, however many locks it waits for.
 *
 * Messages only reduce latency. Without them (a rejected SUBSCRIBE, a lost connection) waiters learn of their grant by
 * heartbeat, within a second.
 *
 * @module
 * @since 4.0.0
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { BackendError } from "./DlockError.js"
import type { Connection, SingleClient } from "./internal/redis/driver/clients.js"
import { asDeclared, asIoredis } from "./internal/redis/driver/clients.js"
import { lend } from "./internal/redis/userClients/lentIoredis.js"
import { checkClient } from "./internal/redis/userClients/wrongClient.js"
import { outsideRequest } from "./internal/runtime/background.js"
import { Sharing } from "./internal/runtime/sharing.js"
import { lazy } from "./internal/util/values.js"
import { Redis } from "./RedisLayer.js"

/**
 * The subscriber connection, as {@link Dlock.layer} needs it.
 *
 * @since 4.0.0
 * @category Tags
 */
export class PubSub extends Context.Service<PubSub, Connection>()("effect-dlock/PubSub") {}

/**
 * Opens a second connection with the options of the command connection, and closes it with the scope of the layer.
 *
 * Fails only if ioredis rejects the options. Within one graph of layers there is one for each command connection. On
 * {@link RedisLayer.layerEffectRedis}, each `Dlock` layer has a subscriber connection of its own.
 *
 * @since 4.0.0
 * @category Layers
 */
export const layer: Layer.Layer<PubSub, BackendError, Redis> = Layer.fresh(Layer.effect(
  PubSub,
  Effect.flatMap(
    Redis,
    (redis) => sharing().of(redis, redis, outsideRequest(subscriberOf(redis)))
  )
))

const sharing = lazy(() => new Sharing<Connection, BackendError>())

const subscriberOf = ({ openAnother }: Connection) =>
  Effect.map(openAnother?.("messages") ?? Effect.die(new TypeError(onlyOne)), asDeclared)

const onlyOne = "effect-dlock: the `RedisLayer.Redis` of this program cannot open a connection for messages"

/**
 * Uses your own client for the subscription. The library never closes or reconfigures it.
 *
 * It must be a separate connection, because a subscribed connection cannot send other commands. Passing the client of
 * {@link RedisLayer.layerClient} is a defect.
 *
 * @since 4.0.0
 * @category Layers
 */
export const layerClient = (client: SingleClient): Layer.Layer<PubSub> =>
  Layer.effect(PubSub, Effect.map(checkClient("PubSubLayer", client), () => lend(asIoredis(client), "messages")))
