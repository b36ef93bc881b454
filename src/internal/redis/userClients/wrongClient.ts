/** Checks the client that a caller passes to a layer. If it is the wrong kind, the error names the layer to use. */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import { mayHoldPassword } from "../address/address.js"

type Kind =
  | "promise"
  | "ioredis"
  | "nodeRedis"
  | "nodeRedis4"
  | "nodeRedisCluster"
  | "nodeRedisSentinel"
  | "nodeRedisPool"
  | "nodeRedisService"
  | "effectRedis"
  | "effect"
  | "unknown"

/** Goes by shape, because a program can have several copies and majors of a client, or a fork such as iovalkey. */
export const kindOf = (given: unknown): Kind => {
  const has = (...members: ReadonlyArray<string>) => members.every((member) => Predicate.hasProperty(given, member))
  if (has("status", "evalsha", "on", "options")) return "ioredis"
  if (has("send", "subscribe") && !has("connect")) return "effectRedis"
  if (has("client", "use")) return "nodeRedisService"
  if (Predicate.isPromiseLike(given)) return "promise"
  if (has("evalSha", "masters")) return "nodeRedisCluster"
  if (has("evalSha", "getSentinelNode")) return "nodeRedisSentinel"
  if (has("sendCommand", "select", "isReady")) return has("destroy") ? "nodeRedis" : "nodeRedis4"
  if (has("evalSha") || has("sendCommand", "isOpen")) return "nodeRedisPool"
  return Effect.isEffect(given) || has("send", "eval") && !has("connect") ? "effect" : "unknown"
}

const reject = (layer: string, problem: string): Effect.Effect<never> =>
  Effect.die(new TypeError(`effect-dlock: \`${layer}\` ${problem}`))

/** What `layerClient` got in place of ioredis, and the layer for commands that takes it. */
const describeForIoredis = (kind: Kind, given: unknown): readonly [what: string, layer: string] => {
  switch (kind) {
    case "nodeRedisCluster":
      return ["a node-redis cluster", "RedisLayer.layerCluster"]
    case "nodeRedisSentinel":
      return ["a node-redis Sentinel client", "RedisLayer.layerSentinel"]
    case "nodeRedis":
    case "nodeRedis4":
    case "nodeRedisPool":
      return ["a node-redis client", "RedisLayer.layerNodeRedis"]
    case "effectRedis":
    case "effect":
      return ["an Effect or an Effect service", "RedisLayer.layerEffectRedis"]
    default:
      return [typeof given === "string" ? "a string" : "something else", "RedisLayer.layer({ url })"]
  }
}

const problemForIoredis = (module: "RedisLayer" | "PubSubLayer", given: unknown): string | undefined => {
  const kind = kindOf(given)
  if (kind === "promise") return "needs an ioredis client, and got a promise. Await it first"
  if (kind !== "ioredis") {
    const [what, layer] = describeForIoredis(kind, given)
    const use = module === "RedisLayer" ? `\`${layer}\`` : `\`PubSubLayer.layer\` on \`${layer}\``
    return `needs an ioredis or iovalkey client, and got ${what}. Use ${use}`
  }
  // SAFETY: `kindOf` has found the options.
  const { isCluster, options } = given as { isCluster?: boolean; options: { host?: unknown; path?: unknown } }
  if (module === "PubSubLayer" && isCluster) {
    return "needs a single-server client, even for a cluster. Use `PubSubLayer.layer` instead"
  }
  // Every error about the connection would show the password.
  return mayHoldPassword(options.host) || mayHoldPassword(options.path)
    ? "got a client whose `host` or `path` is a URL. Pass the URL as the first argument: new Redis(url)"
    : undefined
}

/** Dies with a `TypeError` unless `layerClient` of that module can use the client. */
export const checkClient = (module: "RedisLayer" | "PubSubLayer", given: unknown): Effect.Effect<void> =>
  Effect.suspend(() => {
    const problem = problemForIoredis(module, given)
    return problem === undefined ? Effect.void : reject(`${module}.layerClient`, problem)
  })

const adapters = {
  nodeRedis: { layer: "RedisLayer.layerNodeRedis", needs: "a node-redis 5 or 6 client from `createClient`" },
  effectRedis: { layer: "RedisLayer.layerEffectRedis", needs: "the service `Redis` of effect/persistence/Redis" }
}

/** What the layer of an adapter got, and what to do with it. */
const describeForAdapter = (kind: Kind, given: unknown): readonly [what: string, advice: string] => {
  switch (kind) {
    case "nodeRedis":
    case "effectRedis":
      return [adapters[kind].needs, `Use \`${adapters[kind].layer}\``]
    case "ioredis":
      return ["an ioredis client", "Use `RedisLayer.layerClient`"]
    case "nodeRedisService":
      return ["the service `NodeRedis`", "Give its `client` to `RedisLayer.layerNodeRedis`"]
    case "promise":
      return ["a promise", "Await it first"]
    case "nodeRedis4":
      return ["a node-redis 4 client", "Upgrade it"]
    case "nodeRedisCluster":
    case "nodeRedisSentinel":
    case "nodeRedisPool":
      return [
        "a node-redis cluster, Sentinel or pool",
        "For a cluster or Sentinel use `RedisLayer.layerCluster` or `RedisLayer.layerSentinel`, which need ioredis"
      ]
    default:
      return [
        given === null ? "null" : `another value of type ${typeof given}`,
        "To connect to a URL, use `RedisLayer.layer`"
      ]
  }
}

/** Dies with a `TypeError` unless the client is of the kind that the adapter takes. */
export const checkAdapted = (expected: keyof typeof adapters, given: unknown): Effect.Effect<void> =>
  Effect.suspend(() => {
    const kind = kindOf(given)
    if (kind === expected) return Effect.void
    const { layer, needs } = adapters[expected]
    const [what, advice] = describeForAdapter(kind, given)
    return reject(layer, `needs ${needs}, but got ${what}. ${advice}`)
  })
