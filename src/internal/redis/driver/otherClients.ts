/** What the library uses of the clients other than ioredis, and how it tells clients apart. */
import type * as Edition from "#edition"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"

/** The members of a node-redis client that the library uses. node-redis is the package `redis`, version 5 or 6. */
export interface NodeRedisClient {
  readonly isOpen: boolean
  readonly isReady: boolean
  readonly options?: {
    readonly socket?: unknown
    readonly database?: number | undefined
  } | undefined
  connect(): Promise<unknown>
  destroy(): void
  /** Called only on duplicates. It also excludes the clients of clusters, sentinels and pools, which do not have it. */
  select(database: number): Promise<unknown>
  duplicate(overrides?: {}): NodeRedisClient
  sendCommand(args: Array<string>, options?: {}): Promise<unknown>
  subscribe(channel: string, listener: (message: string, channel: string) => void): Promise<unknown>
  unsubscribe(channel: string, listener: (message: string, channel: string) => void): Promise<unknown>
  on(event: string, listener: (...args: ReadonlyArray<unknown>) => void): unknown
  off(event: string, listener: (...args: ReadonlyArray<unknown>) => void): unknown
}

/** The members of the service `Redis` of `effect/persistence/Redis` that the library uses. */
export interface EffectRedis {
  readonly send: (command: string, ...args: ReadonlyArray<string>) => Effect.Effect<unknown, unknown>
  readonly subscribe: (
    channel: string
  ) => Effect.Effect<Edition.Messages<{ readonly message: string }>, never, Scope.Scope>
  readonly reserve: Effect.Effect<Pick<EffectRedis, "send">, unknown, Scope.Scope>
}

const has = (given: unknown, ...members: ReadonlyArray<string>): boolean =>
  typeof given === "object" && given !== null && members.every((member) => member in given)

type LayerName = "layerNodeRedis" | "layerEffectRedis"

const needs: Record<LayerName, string> = {
  layerNodeRedis: "a client of `createClient` of node-redis 5 or 6",
  layerEffectRedis: "the service `Redis` of effect/persistence/Redis"
}

/** Returns the layer for a client if that is one of the two, and otherwise what it is and what to do with it. */
const recognize = (given: unknown): LayerName | readonly [what: string, advice: string] => {
  if (has(given, "defineCommand", "status")) return ["a client of ioredis", "Use `RedisLayer.layerClient`"]
  if (has(given, "send", "subscribe") && !has(given, "connect")) return "layerEffectRedis"
  if (has(given, "client", "use")) {
    return ["the service `NodeRedis`", "Give its `client` to `RedisLayer.layerNodeRedis`"]
  }
  if (has(given, "then")) return ["a promise", "Await it first"]
  if (has(given, "sendCommand", "select", "isReady")) {
    return has(given, "destroy") ? "layerNodeRedis" : ["a client of node-redis 4", "Upgrade it"]
  }
  return has(given, "sendCommand", "isOpen")
    ? [
      "a cluster, Sentinel or pool of node-redis",
      "For a cluster or Sentinel use `RedisLayer.layerCluster` or `RedisLayer.layerSentinel`, which need ioredis"
    ]
    : [given === null ? "null" : `another value of type ${typeof given}`, "To connect to a URL, use `RedisLayer.layer`"]
}

/** Returns a defect that names the right layer, or `undefined` if this layer takes the client. */
export const mistakeIn = (layer: LayerName, given: unknown): TypeError | undefined => {
  const found = recognize(given)
  if (found === layer) return undefined
  const [what, advice] = typeof found === "string" ? [needs[found], `Use \`RedisLayer.${found}\``] : found
  return new TypeError(`effect-dlock: \`RedisLayer.${layer}\` needs ${needs[layer]}, but got ${what}. ${advice}`)
}
