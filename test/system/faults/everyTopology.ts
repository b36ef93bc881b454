/** Each of these starts the servers of a topology, and returns the public layer for them. */
import * as Effect from "effect/Effect"
import { Dlock, RedisLayer } from "../../../src/index.js"
import { redis } from "../../support/redisServer.js"
import { addressesOf, clustered, watched } from "../servers/topologies.js"

export const topologiesWith = (options: Dlock.Options) => ({
  "one server": Effect.map(redis, ({ url }) => Dlock.layerRedis({ url, ...options })),
  Sentinel: Effect.map(
    watched(),
    ({ name, sentinels }) => Dlock.layerRedis({ url: `redis+sentinel://${addressesOf(sentinels)}/${name}`, ...options })
  ),
  "a cluster": Effect.map(
    clustered(),
    ({ primaries }) => Dlock.layerRedis({ url: `redis+cluster://${addressesOf(primaries)}`, ...options })
  ),
  "a quorum": Effect.map(
    Effect.all([redis, redis, redis]),
    // New servers cannot vote for as long as the layer's `ttl`.
    (servers) => Dlock.layerQuorum(servers.map(({ url }) => RedisLayer.layer({ url })), { ttl: "1 second", ...options })
  )
})

export const topologies = topologiesWith({})
