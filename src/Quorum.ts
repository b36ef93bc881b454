/**
 * Locks on several independent servers, where losing one server must not lose a grant.
 *
 * @module
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as DlockModule from "./Dlock.js"
import type { BackendError } from "./DlockError.js"
import { Dlock } from "./internal/api/tag.js"
import { outsideRequest } from "./internal/background.js"
import * as internal from "./internal/service.js"
import * as PubSubLayer from "./PubSubLayer.js"
import * as RedisLayer from "./RedisLayer.js"

/**
 * The options of `Dlock.Options` without `replicas`, because a majority of servers takes their place.
 *
 * @since 0.1.0
 * @category Models
 */
export type Options = Omit<DlockModule.Options, "replicas">

/**
 * Creates the service on several independent servers. A lock is held while a majority of them has it. So a server can
 * be lost with its data, and no lock is granted twice. Three servers tolerate the loss of one within a `ttl`, and five
 * the loss of two.
 *
 * List only primaries, no replicas, and pass the same list in every process. `semaphore` with more than one permit is
 * refused, because majorities cannot limit it. A server that has lost its data grants nothing new for
 * `graceAfterRestart`, which defaults to `ttl` plus `lockDelay`. So does each server on the first use of a `prefix`.
 *
 * It costs three times the commands, and each lock one more round trip. If a lock that is granted twice after failover
 * is only waste, use one server. docs/quorum.md lists the limits.
 *
 * @example
 * ```ts
 * import { Dlock, RedisLayer } from "effect-dlock"
 *
 * export const DlockLive = Dlock.layerQuorum([
 *   RedisLayer.layer({ url: "redis://redis-1" }),
 *   RedisLayer.layer({ url: "redis://redis-2" }),
 *   RedisLayer.layer({ url: "redis://redis-3" })
 * ])
 * ```
 *
 * @since 0.1.0
 * @category Layers
 */
export const layerQuorum = <E>(
  servers: ReadonlyArray<Layer.Layer<RedisLayer.Redis, E>>,
  options: Options = {}
): Layer.Layer<Dlock, E | BackendError> =>
  Layer.effect(
    Dlock,
    Effect.gen(function*() {
      if (servers.length < 3 || servers.length % 2 === 0) {
        const wanted = "effect-dlock: `layerQuorum` needs an odd number of servers, at least 3"
        return yield* Effect.die(new TypeError(`${wanted}, not ${servers.length}`))
      }
      const connections = yield* Effect.forEach(servers, (server) =>
        Effect.map(Layer.build(Layer.provideMerge(PubSubLayer.layer, server)), (context) => ({
          redis: Context.get(context, RedisLayer.Redis),
          pubSub: Context.get(context, PubSubLayer.PubSub)
        })))
      return yield* outsideRequest(internal.makeQuorum(connections, options))
    })
  )
