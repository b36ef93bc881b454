/** Checks that the library accepts the real clients and service without a cast. It is compiled and never run. */
import * as NodeRedis from "@effect/platform-node/NodeRedis"
import * as Layer from "effect/Layer"
import { Redis } from "effect/persistence/Redis"
import type { RedisClientType } from "redis"
import { createClient, createCluster } from "redis"
import { createClient as createClient5 } from "redis5"
import { Dlock, PubSubLayer, RedisLayer } from "../../../../src/index.js"

export const all: ReadonlyArray<Layer.Layer<RedisLayer.Redis, unknown>> = [
  RedisLayer.layerNodeRedis(createClient()),
  RedisLayer.layerNodeRedis(createClient({ RESP: 2 })),
  RedisLayer.layerNodeRedis(createClient5()),
  RedisLayer.layerNodeRedis(createClient5({ RESP: 3 })),
  RedisLayer.layerEffectRedis(Redis).pipe(Layer.provide(NodeRedis.layer()))
]

// @ts-expect-error a cluster needs ioredis
export const cluster = RedisLayer.layerNodeRedis(createCluster({ rootNodes: [] }))

export const typed = (client: RedisClientType) => RedisLayer.layerNodeRedis(client)

export const program: Layer.Layer<Dlock.Dlock, unknown> = Dlock.layer.pipe(
  Layer.provide(PubSubLayer.layer),
  Layer.provide(RedisLayer.layerEffectRedis(Redis)),
  Layer.provide(NodeRedis.layer())
)
