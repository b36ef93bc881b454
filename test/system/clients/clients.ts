/** Layers for the Redis clients other than ioredis that a program may use. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { pathToFileURL } from "node:url"
import { RedisLayer } from "../../../src/index.js"
import { random } from "../../support/random.js"
import type * as Packages from "./packages/load.js"
import type { Options } from "./packages/load.js"

/** Imports by the path in the project, because child processes run a bundle from another folder. */
export const load: typeof Packages.load = async (name) => {
  const packages: typeof Packages = await import(pathToFileURL("test/system/clients/packages/load.js").href)
  return packages.load(name)
}

/** Connects again soon, because the processes of these tests have short leases. */
const optionsOf = (url: string): Options => ({
  url,
  socket: { reconnectStrategy: () => 50 + 100 * random() }
})

/** Connects a caller's client, and closes it with the scope. Does not wait for the connection. */
const nodeRedis = (name: "redis" | "redis5") => ({ url }: Pick<Options, "url">) =>
  Layer.unwrap(Effect.map(
    Effect.acquireRelease(
      Effect.promise(async () => {
        const { createClient } = await load(name)
        const client = createClient(optionsOf(url))
        client.on("error", () => {})
        client.connect().catch(() => {})
        return client
      }),
      (client) => Effect.sync(() => client.destroy())
    ),
    (client) => RedisLayer.layerNodeRedis(client)
  ))

/** node-redis waits forever for the replies of a dead connection when it closes, so this layer does not wait for it. */
const closingAlone = <A, E>(layer: Layer.Layer<A, E>): Layer.Layer<A, E> =>
  Layer.effectContext(Effect.flatMap(
    Effect.acquireRelease(
      Scope.make(),
      (scope) => Effect.sync(() => void Effect.runFork(Scope.close(scope, Exit.void)))
    ),
    (scope) => Layer.buildWithScope(layer, scope)
  ))

/** The process can end while a connection is dead. */
const ending = (url: string): Options => ({
  url,
  pingInterval: 200,
  socket: { ...optionsOf(url).socket, socketTimeout: 1_000 }
})

export const effectRedisWith = (options: (url: string) => Options) => ({ url }: Pick<Options, "url">) =>
  Layer.unwrap(Effect.promise(async () => {
    const { layer } = await load("@effect/platform-node/NodeRedis")
    const { Redis } = await load("effect/persistence/Redis")
    return RedisLayer.layerEffectRedis(Redis).pipe(Layer.provide(closingAlone(layer(options(url)))), Layer.orDie)
  }))

export const clients: Readonly<Record<string, (options: Pick<Options, "url">) => Layer.Layer<RedisLayer.Redis>>> = {
  "node-redis 6": nodeRedis("redis"),
  "node-redis 5": nodeRedis("redis5"),
  "Effect's service": effectRedisWith(ending)
}
