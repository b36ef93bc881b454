/** Recognizes what a caller has passed in place of an ioredis client, to name the layer that takes it. */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import { mayHoldPassword } from "./address.js"

const has = (given: unknown, ...members: ReadonlyArray<string>): boolean =>
  members.every((member) => Predicate.hasProperty(given, member))

/** By shape, because a program can have several copies and majors of ioredis, or a fork such as iovalkey. */
const isIoredis = (given: unknown): boolean => has(given, "status", "evalsha", "on", "options")

/** What the value is, and the layer for commands that takes it. */
const recognize = (given: unknown): readonly [what: string, layer: string] => {
  if (has(given, "evalSha", "masters")) return ["a cluster of node-redis", "RedisLayer.layerCluster"]
  if (has(given, "evalSha", "getSentinelNode")) return ["a sentinel client of node-redis", "RedisLayer.layerSentinel"]
  if (has(given, "evalSha")) return ["a client of node-redis", "RedisLayer.layerNodeRedis"]
  if (Effect.isEffect(given) || has(given, "send", "eval") && !has(given, "connect")) {
    return ["an Effect or a service of Effect", "RedisLayer.layerEffectRedis"]
  }
  return [typeof given === "string" ? "a string" : "something else", "RedisLayer.layer({ url })"]
}

const mistakeIn = (layer: "RedisLayer" | "PubSubLayer", given: unknown): string | undefined => {
  if (Predicate.isPromiseLike(given)) return "needs a client of ioredis, and got a promise. Await it first"
  if (!isIoredis(given)) {
    const [what, right] = recognize(given)
    const use = layer === "RedisLayer" ? `\`${right}\`` : `\`PubSubLayer.layer\` on \`${right}\``
    return `needs a client of ioredis or iovalkey, and got ${what}. Use ${use}`
  }
  // SAFETY: `isIoredis` has found the options.
  const { isCluster, options } = given as { isCluster?: boolean; options: { host?: unknown; path?: unknown } }
  if (layer === "PubSubLayer" && isCluster) {
    return "needs a client of a single server, even for a cluster. Use `PubSubLayer.layer` instead"
  }
  // Every error about the connection would show it.
  return mayHoldPassword(options.host) || mayHoldPassword(options.path)
    ? "got a client whose `host` or `path` is a URL. Pass the URL as the first argument: new Redis(url)"
    : undefined
}

/** Dies with a `TypeError` unless `layerClient` of that module can use the client. */
export const checkClient = (layer: "RedisLayer" | "PubSubLayer", given: unknown): Effect.Effect<void> =>
  Effect.suspend(() => {
    const mistake = mistakeIn(layer, given)
    return mistake === undefined
      ? Effect.void
      : Effect.die(new TypeError(`effect-dlock: \`${layer}.layerClient\` ${mistake}`))
  })
