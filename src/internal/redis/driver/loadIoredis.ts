import * as Effect from "effect/Effect"
import type * as Ioredis from "ioredis"
import { createRequire } from "node:module"

const missing = "effect-dlock: this layer needs ioredis: npm install ioredis. On a client of node-redis use " +
  "`RedisLayer.layerNodeRedis`, and on the service of Effect `RedisLayer.layerEffectRedis`"

const loadAtOnce = (): typeof Ioredis | undefined => {
  try {
    return createRequire(import.meta.url)("ioredis")
  } catch {
    return undefined
  }
}

/**
 * Loads ioredis when a layer needs it. A program on another client need not install it.
 *
 * Succeeds without waiting, so that `runSync` can build layers. It waits only in a bundle that contains ioredis,
 * because bundlers recognize only the `import`.
 */
export const load: Effect.Effect<typeof Ioredis> = Effect.suspend(() => {
  const found = loadAtOnce()
  return found !== undefined ? Effect.succeed(found) : Effect.orDie(Effect.tryPromise({
    try: () => import("ioredis"),
    catch: (cause) => new Error(missing, { cause })
  }))
})
