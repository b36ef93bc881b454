/**
 * The command connection to Redis.
 *
 * {@link layer} opens a connection and closes it with its scope. {@link layerClient} uses your own client, which is
 * never closed or reconfigured. Opening does not wait for Redis. While Redis is down, calls fail with
 * {@link BackendError}, and they work again as soon as it is back.
 *
 * @module
 * @since 4.0.0
 */
import type * as Edition from "#edition"
import * as ConfigModule from "effect/Config"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import type { BackendError } from "./DlockError.js"
import { logWarning } from "./internal/diagnostics/log.js"
import { destinationOf } from "./internal/redis/address/address.js"
import { refuseUnknownToIoredis } from "./internal/redis/address/misplacedSettings.js"
import type { AnyClient, ClientOptions, Connection } from "./internal/redis/driver/clients.js"
import { asDeclared, asIoredis } from "./internal/redis/driver/clients.js"
import * as Ioredis from "./internal/redis/ownClients/ioredis.js"
import * as EffectService from "./internal/redis/userClients/effectRedis.js"
import * as LentIoredis from "./internal/redis/userClients/lentIoredis.js"
import * as NodeRedis from "./internal/redis/userClients/nodeRedis.js"
import type { EffectRedis, NodeRedisClient } from "./internal/redis/userClients/otherClients.js"
import { checkClient } from "./internal/redis/userClients/wrongClient.js"
import { outsideRequest } from "./internal/runtime/background.js"

/**
 * The command connection, as {@link Dlock.layer} needs it.
 *
 * @since 4.0.0
 * @category Tags
 */
export class Redis extends Context.Service<Redis, Connection>()("effect-dlock/Redis") {}

/**
 * The ioredis options, and a `url`, whose parts take precedence over them.
 *
 * Pass a `Redacted` URL if it contains a password. The time limit of a command is `commandTimeout` of
 * {@link Dlock.Options}, not the ioredis option.
 *
 * ```text
 * redis://user:password@host:6379/0                            one server
 * unix://user:password@/path/redis.sock?db=0                   one server, on a Unix socket
 * redis+sentinel://user:password@host:26379,host:26379/name/0  as `layerSentinel`
 * redis+cluster://user:password@host:6379,host:6379            as `layerCluster`
 * ```
 *
 * `rediss` in place of `redis` turns TLS on, and `valkey` and `valkeys` are synonyms. The query can set the ioredis
 * options that are numbers, booleans or strings, as in `?connectTimeout=3000&family=6`. It also takes `ssl` for `tls`
 * and `database` for `db`. Other options and invalid values are ignored with one warning, so programs in other
 * languages can share the URL.
 *
 * An invalid address is a defect: a `TypeError` that names the option and never contains a password. So is a URL that
 * asks for TLS and would not get it, such as `redis://host?sslmode=require`.
 *
 * @since 4.0.0
 * @category Models
 */
export interface Options extends ClientOptions {
  /** The address of Redis, such as `redis://localhost:6379`. */
  readonly url?: string | Redacted.Redacted<string> | undefined
}

/**
 * The ioredis options for a primary that sentinels monitor.
 *
 * `username`, `password` and `tls` are for the servers. `sentinelUsername`, `sentinelPassword` and `sentinelTLS` are
 * for the sentinels. Their hosts are discovered, so SNI is sent only if `tls` or `sentinelTLS` has a `servername`.
 *
 * @since 4.0.0
 * @category Models
 */
export interface SentinelOptions extends
  Omit<
    ClientOptions,
    "sentinels" | "name" | "password" | "sentinelPassword" | "host" | "port" | "path" | "role"
  >
{
  /** The addresses of some sentinels, which know the others. The port defaults to 26379. */
  readonly sentinels: ReadonlyArray<{ readonly host: string; readonly port?: number }>
  /** The name of the primary in `sentinel monitor` of the sentinels' configuration. */
  readonly name: string
  readonly password?: string | Redacted.Redacted<string> | undefined
  readonly sentinelPassword?: string | Redacted.Redacted<string> | undefined
}

const reveal = (given: string | Redacted.Redacted<string> | undefined): string | undefined =>
  Redacted.isRedacted(given) ? Redacted.value(given) : given

const layerAt = (
  url: Options["url"],
  given: ClientOptions,
  seeds?: ClusterOptions["nodes"]
): Layer.Layer<Redis, BackendError> =>
  Layer.effect(
    Redis,
    Effect.gen(function*() {
      const { nodes, options, warnings } = destinationOf(reveal(url), given, seeds)
      refuseUnknownToIoredis(given, options)
      for (const warning of warnings) yield* logWarning(warning)
      return yield* outsideRequest(nodes === undefined ? Ioredis.openAt(options) : Ioredis.openCluster(nodes, options))
    })
  )

/**
 * Opens a connection and closes it with the scope of the layer. Fails only if ioredis rejects the options.
 *
 * Its defaults for timeouts and reconnecting differ from ioredis's, notably `connectTimeout` (5 seconds),
 * `keepAlive` (10 seconds) and `retryStrategy` (50 ms, doubling up to 1 second, with jitter, without end). If a reply
 * is outstanding and nothing arrives for `commandTimeout` of {@link Dlock.Options}, the connection counts as dead, and
 * is replaced.
 *
 * @see {@link layerSentinel} for Redis Sentinel
 * @see {@link layerCluster} for Redis Cluster
 * @see {@link layerClient} to use your own client
 *
 * @since 4.0.0
 * @category Layers
 */
export const layer = ({ url, ...options }: Options = {}): Layer.Layer<Redis, BackendError> => layerAt(url, options)

/**
 * Like {@link layer}, for a primary that Redis Sentinel monitors. After a failover it connects to the new primary
 * automatically. It skips a sentinel that does not respond for a second.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { Dlock, PubSubLayer, RedisLayer } from "effect-dlock"
 *
 * export const DlockLive = Dlock.layer.pipe(
 *   Layer.provide(PubSubLayer.layer),
 *   Layer.provide(RedisLayer.layerSentinel({
 *     name: "locks",
 *     sentinels: [{ host: "sentinel-1" }, { host: "sentinel-2" }, { host: "sentinel-3" }]
 *   }))
 * )
 * ```
 *
 * @since 4.0.0
 * @category Layers
 */
export const layerSentinel = (
  { password, sentinelPassword, sentinels, ...options }: SentinelOptions
): Layer.Layer<Redis, BackendError> =>
  layer({
    ...options,
    sentinels: [...sentinels],
    password: reveal(password),
    sentinelPassword: reveal(sentinelPassword)
  })

/**
 * The ioredis options for each server of a cluster. `natMap` translates the addresses that the servers announce into
 * those at which this process reaches them.
 *
 * @since 4.0.0
 * @category Models
 */
export interface ClusterOptions
  extends Omit<ClientOptions, "sentinels" | "name" | "password" | "host" | "port" | "path" | "role" | "db">
{
  /** The addresses of some servers, which know the others. The port defaults to 6379. */
  readonly nodes: ReadonlyArray<{ readonly host: string; readonly port?: number }>
  readonly password?: string | Redacted.Redacted<string> | undefined
}

/**
 * Connects to every primary of a Redis Cluster, and follows slots that move.
 *
 * The keys of a {@link Dlock.multi} can be in several slots. They are taken slot by slot, and released if one of them
 * is unavailable.
 *
 * Put a host name that follows the cluster into `nodes`. The library falls back on it when the known nodes are gone, so
 * it also finds a cluster that was rebuilt, after 30 seconds. With a single shard, wait a minute between adding a
 * replica and retiring the primary, so that every process has reloaded the slot map. Otherwise a process can mistake the
 * new primary for another cluster.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { Dlock, PubSubLayer, RedisLayer } from "effect-dlock"
 *
 * export const DlockLive = Dlock.layer.pipe(
 *   Layer.provide(PubSubLayer.layer),
 *   Layer.provide(RedisLayer.layerCluster({ nodes: [{ host: "redis-1" }, { host: "redis-2" }] }))
 * )
 * ```
 *
 * @since 4.0.0
 * @category Layers
 */
export const layerCluster = ({ nodes, password, ...options }: ClusterOptions): Layer.Layer<Redis, BackendError> =>
  layerAt(undefined, { ...options, password: reveal(password) }, nodes)

/**
 * Like {@link layer}, with options from `Config`.
 *
 * @since 4.0.0
 * @category Layers
 */
export const layerConfig = (
  options: Edition.ConfigWrap<Options>
): Layer.Layer<Redis, BackendError | Edition.ConfigError> =>
  Layer.unwrap(Effect.map(ConfigModule.unwrap<Options>(options), layer))

/**
 * Uses your own client of ioredis or iovalkey, for one server or a cluster.
 *
 * Any other client is a defect, a `TypeError` that names the right layer. The library never closes or reconfigures the
 * client. If its connection is dead, blocked or no longer at the primary, the library logs a warning and moves to a
 * duplicate, provided that the duplicate sees the same data. It cannot do that for a `Cluster`, so prefer a `url` there.
 *
 * A job whose own command hangs keeps its lock. [The manual](../docs/clients.md#your-own-clients) has the options that
 * prevent this.
 *
 * The locks are in the database that the client has selected when the layer is built. Calls fail with
 * {@link BackendError}, reason `RefusedForNow`, while other code has selected another database or has a transaction
 * open on the client. On ioredis 5 and iovalkey, the library does not notice `call("SELECT", …)`. Valkey 9 lets a
 * `Cluster` select a database other than 0, where it shares no locks with processes that use a `url`.
 *
 * If your password or certificate expires, write each new one to `client.options`, because a duplicate reads it from
 * there. For a `Cluster`, write a password to the `options` of each of `client.nodes()`, and of each node that the event
 * `+node` announces.
 *
 * @since 4.0.0
 * @category Layers
 */
export const layerClient = (client: AnyClient): Layer.Layer<Redis> =>
  Layer.effect(
    Redis,
    Effect.flatMap(checkClient("RedisLayer", client), () => LentIoredis.fromClient(asIoredis(client)))
  )

/**
 * Uses your own client of node-redis (the package `redis`, 5 or 6) for one server. Connect it first, and listen for its
 * `error` event, or a lost connection can crash the process.
 *
 * The library never closes or reconfigures it, and {@link PubSubLayer.layer} opens a duplicate for messages. If the
 * client's connection is dead, blocked or returns the replies of other commands, the library logs a warning and moves
 * to another duplicate, provided that the duplicate sees the same data. If the client gives up reconnecting, calls fail
 * until you connect it again. A job's own command can hang on a dead connection, so give such a job `maxHold`, and
 * fence its writes.
 *
 * The locks are in the database that the client has selected when the layer is built. Do not call `select` later: the
 * library cannot notice that, and two processes could then hold one lock.
 *
 * @since 4.1.0
 * @category Layers
 */
export const layerNodeRedis = (client: NodeRedisClient): Layer.Layer<Redis> =>
  Layer.effect(Redis, Effect.map(outsideRequest(Effect.suspend(() => NodeRedis.fromClient(client))), asDeclared))

/**
 * Uses the service `Redis` of `effect/persistence/Redis`, such as the one from `NodeRedis.layer` or `BunRedis.layer`.
 * Then a program needs no other client of Redis.
 *
 * **Warning:** processes share a lock only if they use the same key prefix. The `keyPrefix` of `NodeRedis.layer`
 * applies if this layer gets both of its services, as with `Layer.provide(NodeRedis.layer(…))`. Otherwise pass it as
 * the option `keyPrefix`.
 *
 * Choose the database in the client's options, not with `SELECT`. With node-redis use 5.9 or later, because earlier
 * versions corrupt long non-ASCII results on their way through the service.
 *
 * The service does not report a lost connection. So this process notices a failover only by the next command. If a
 * message is lost with its connection, a waiter learns of its grant some seconds late. The option `replicas` does not
 * work with it.
 *
 * The service opens a connection for each subscription, so each `Dlock` layer on it costs a connection. For many
 * layers, use {@link layerNodeRedis} or ioredis, on which they share one.
 *
 * @since 4.1.0
 * @category Layers
 */
export const layerEffectRedis = <E, R>(
  service: Effect.Effect<EffectRedis, E, R>,
  options: { readonly keyPrefix?: string | undefined } = {}
): Layer.Layer<Redis, E, R> =>
  Layer.effect(Redis, Effect.map(outsideRequest(EffectService.fromService(service, options)), asDeclared))
