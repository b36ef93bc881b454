/** The ways in which a program gives the library its connection. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import { RedisLayer } from "../../../src/index.js"
import type { Client } from "../../../src/internal/redis/driver/clients.js"
import { open } from "../../../src/internal/redis/ownClients/ioredis.js"
import type { EffectRedis } from "../../../src/internal/redis/userClients/otherClients.js"
import type { Options as IoredisOptions } from "./ioredis.js"
import { Ioredis } from "./ioredis.js"
import type { Options as NodeRedisOptions } from "./nodeRedis.js"
import { NodeRedis } from "./nodeRedis.js"
import type { Process } from "./process.js"

/** The longest pause of a program's own client before it connects again. */
const retryMillis = (attempt: number): number => Math.min(50 * attempt, 500)

const newIoredis = (process: Process, options: IoredisOptions, isLent: boolean): Client => {
  const client = new Ioredis(process, { host: "redis", port: 6379, ...options }, isLent)
  // SAFETY: it has every member that the library uses. A missing member fails a seed.
  return client.on("error", () => {}) as unknown as Client
}

/** A connected client of node-redis, which gets into its database in one of these ways. */
const lendNodeRedis = (process: Process, isOld: boolean, ways: ReadonlyArray<"option" | "select" | "raw command">) =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const { database, random } = process.world
      const way = random.pick(ways)
      const options = { isOld, socket: { reconnectStrategy: retryMillis }, ...way === "option" && { database } }
      const client = new NodeRedis(process, options, true).on("error", () => {})
      await client.connect()
      if (way === "select") await client.select(database)
      if (way === "raw command") await client.sendCommand(["SELECT", String(database)])
      return client
    }),
    (client) => Effect.sync(() => client.destroy())
  )

/** Effect's service `Redis`, as `NodeRedis.layer` builds it on a client. */
const serviceOn = (client: NodeRedis): EffectRedis => {
  const attempt = <A>(run: () => Promise<A>) => Effect.tryPromise({ try: run, catch: (cause) => ({ cause }) })
  const senderOn = (one: NodeRedis): Pick<EffectRedis, "send"> => ({
    send: (...args) => attempt(() => one.sendCommand(args))
  })
  const another = (socket: NodeRedisOptions["socket"]) =>
    Effect.acquireRelease(
      Effect.sync(() => client.duplicate({ socket }).on("error", () => {})),
      (one) => Effect.sync(() => one.isOpen && one.destroy())
    ).pipe(Effect.tap((one) => attempt(() => one.connect())))
  return {
    ...senderOn(client),
    reserve: Effect.map(another({ reconnectStrategy: () => false }), senderOn),
    subscribe: (channel) =>
      Effect.tap(Queue.unbounded<{ readonly message: string }>(), (messages) =>
        another(client.options.socket).pipe(
          Effect.flatMap((one) =>
            attempt(() => one.subscribe(channel, (message) => Queue.offerUnsafe(messages, { message })))
          ),
          Effect.ignore
        ))
  }
}

class Service extends Context.Service<Service, EffectRedis>()("effect/persistence/Redis") {}
class Platform extends Context.Service<Platform, { readonly client: NodeRedis }>()("@effect/platform-node/NodeRedis") {}

/** The service would forget a raw `SELECT` unnoticed, which R53 does not cover. */
const effectRedis = (showsClient: boolean) => (process: Process) =>
  Layer.unwrap(Effect.map(lendNodeRedis(process, false, ["option", "select"]), (client) => {
    const service = serviceOn(client)
    const layer = RedisLayer.layerEffectRedis(Effect.succeed(service))
    const platform = Layer.merge(Layer.succeed(Service, service), Layer.succeed(Platform, { client }))
    return showsClient ? Layer.provide(layer, platform) : layer
  }))

export const drivers = {
  "own ioredis": (process) =>
    Layer.effect(
      RedisLayer.Redis,
      Effect.orDie(
        open("commands", (options) => newIoredis(process, { ...options, db: process.world.database }, false))
      )
    ),
  "lent ioredis": (process) =>
    Layer.unwrap(
      Effect.acquireRelease(
        Effect.sync(() => newIoredis(process, { db: process.world.database, retryStrategy: retryMillis }, true)),
        (client) => Effect.sync(() => client.disconnect())
      ).pipe(Effect.map(RedisLayer.layerClient))
    ),
  "node-redis": (process) =>
    Layer.unwrap(Effect.map(
      lendNodeRedis(process, process.world.random.chance(0.5), ["option", "select", "raw command"]),
      RedisLayer.layerNodeRedis
    )),
  "Effect's service": effectRedis(true),
  "Effect's service without its client": effectRedis(false)
} satisfies Record<string, (process: Process) => Layer.Layer<RedisLayer.Redis>>

export type Driver = keyof typeof drivers
