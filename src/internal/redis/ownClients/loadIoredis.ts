/**
 * Loads ioredis when a layer first needs it, so that a program on another client need not install it.
 *
 * Bundlers read this file too. They find a package only by its literal name, and accept a missing one only if the
 * `import` or `require` is directly inside a `try`.
 */
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import type { Redis } from "ioredis"
// Importing `createRequire` by name would clash with the banner that ES module bundles need for ioredis.
import * as NodeModule from "node:module"
import { messageOf } from "../../diagnostics/foreignErrors.js"

interface Ioredis {
  readonly Redis: typeof Redis
}

/** Some bundlers give a CommonJS package only a default export, which for ioredis is the class. */
const exportsOf = (module: Ioredis | { readonly default: typeof Redis }): Ioredis => ({
  Redis: "Redis" in module ? module.Redis : module.default
})

const requireBundled = (): Ioredis | undefined => {
  try {
    // eslint-disable-next-line @typescript-eslint/no-require-imports
    return exportsOf(require("ioredis"))
  } catch {
    return undefined
  }
}

const requireInstalled = (): Ioredis | undefined => {
  try {
    return exportsOf(NodeModule.createRequire(import.meta.url)("ioredis"))
  } catch {
    return undefined
  }
}

const importIoredis = async (): Promise<Ioredis> => {
  try {
    return exportsOf(await import("ioredis"))
  } catch (cause) {
    const [reason = ""] = messageOf(cause).split("\n")
    if (/["']ioredis["']/.test(reason)) throw new Error(missing, { cause })
    if (!reason.startsWith("Dynamic require of")) {
      throw new Error(`effect-dlock: ioredis failed to load: ${reason}`, { cause })
    }
    const installed = requireInstalled()
    if (installed === undefined) throw new Error(needsBanner, { cause })
    return installed
  }
}

const missing = "effect-dlock: this layer needs ioredis: npm install ioredis. With a node-redis client use " +
  "`RedisLayer.layerNodeRedis`, and with Effect's Redis service `RedisLayer.layerEffectRedis`. " +
  "`DlockPromise.make` takes a node-redis client as `client`"

const needsBanner =
  "effect-dlock: ioredis calls `require`, which this ES module bundle lacks. Bundle as CommonJS, or give esbuild " +
  "the banner: import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);"

/** Prefers `import`, which every bundler follows and test runners can mock. `runSync` cannot wait for it. */
const find: Effect.Effect<Ioredis> = Effect.flatMap(Scheduler.Scheduler, ({ executionMode }) => {
  const required = executionMode === "sync" ? requireBundled() ?? requireInstalled() : undefined
  return required === undefined ? Effect.promise(importIoredis) : Effect.succeed(required)
})

let loaded: Ioredis | undefined

export const load: Effect.Effect<Ioredis> = Effect.suspend(() =>
  loaded === undefined ? Effect.map(find, (found) => loaded = found) : Effect.succeed(loaded)
)
