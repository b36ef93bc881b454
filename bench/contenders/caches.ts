/** Caches in Redis. Without a memory tier, each call asks Redis, and gets a value of its own. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Redis } from "ioredis"
import { Dlock, DlockPromise, PubSubLayer, RedisLayer } from "../../src/index.js"
import type { Contender, Products, Reads } from "../contender.js"
import { counted } from "../support/counting.js"
import { indices, reads, whilst } from "../support/loops.js"
import type { PeerRedis, PeerRedisClass } from "../support/peers.js"
import { loadPeer } from "../support/peers.js"

const hour = 3_600_000

export const plainGet: Contender = {
  name: "plain GET",
  options: "ioredis 6, `GET` and `JSON.parse`. Callers that miss do not share the job",
  open: async (url) => {
    const client = new (counted(Redis))(url)
    return {
      read: reads(async (id, job) => {
        const text = await client.get(id)
        if (text !== null) return JSON.parse(text) as Products
        const result = await job()
        await client.set(id, JSON.stringify(result), "PX", hour)
        return result
      })
    }
  }
}

/** Durations are texts, as in the manual, because parsing them is part of the cost. */
interface Lifetimes {
  readonly keep: "1 hour"
  readonly stale?: "1 hour"
}

const namesOf = (lifetimes: Lifetimes): string => Object.keys(lifetimes).map((name) => `\`${name}\``).join(" and ")

/** Who opens the connection to Redis. */
type Owner = "library" | "caller"

const labelOf = (owner: Owner): string => owner === "caller" ? ", on a caller's ioredis client" : ""

const layerOf = (url: string, owner: Owner) =>
  owner === "library"
    ? Dlock.layerRedis({ url })
    : Dlock.layer.pipe(Layer.provide(PubSubLayer.layer), Layer.provide(RedisLayer.layerClient(new Redis(url))))

const withEffect = (lifetimes: Lifetimes, owner: Owner = "library"): Contender => ({
  name: `effect-dlock, ${namesOf(lifetimes)}${labelOf(owner)}`,
  options: `\`Dlock.fanout\` with ${namesOf(lifetimes)} of an hour, and no schema${labelOf(owner)}`,
  open: async (url) => {
    counted(Redis)
    const runtime = ManagedRuntime.make(layerOf(url, owner))
    return {
      read: ({ again, callers, job, landed, nextId }) => {
        const passOn = (result: Products) => (landed(result), result)
        const call = () => Effect.map(Dlock.fanout(nextId(), Effect.promise(job), { ...lifetimes }), passOn)
        const loop = () => whilst(Effect, again, call)
        return runtime.runPromise(Effect.forEach(indices(callers), loop, { concurrency: "unbounded", discard: true }))
      },
      calls: { cached: (id, job) => runtime.runPromise(Dlock.fanout(id, Effect.promise(job), { ...lifetimes })) },
      forget: (id) => runtime.runPromise(Dlock.forget(id))
    }
  }
})

const withPromises = (lifetimes: Lifetimes, owner: Owner = "library"): Contender => ({
  name: `effect-dlock with promises, ${namesOf(lifetimes)}${labelOf(owner)}`,
  options: `\`fanout\` of \`DlockPromise\` with ${namesOf(lifetimes)} of an hour${labelOf(owner)}`,
  open: async (url) => {
    counted(Redis)
    const locks = DlockPromise.make(owner === "library" ? { url } : { client: new Redis(url) })
    const cached = (id: string, job: Reads["job"]) => locks.fanout(id, job, { ...lifetimes })
    return { read: reads(cached), calls: { cached }, forget: locks.forget }
  }
})

export const oursKeep = withEffect({ keep: "1 hour" })
export const oursStale = withEffect({ keep: "1 hour", stale: "1 hour" })
export const oursKeepWithPromises = withPromises({ keep: "1 hour" })
export const oursStaleWithPromises = withPromises({ keep: "1 hour", stale: "1 hour" })
export const oursKeepOnClient = withEffect({ keep: "1 hour" }, "caller")
export const oursKeepWithPromisesOnClient = withPromises({ keep: "1 hour" }, "caller")

interface BentoCache {
  readonly getOrSet: (
    options: { readonly key: string; readonly factory: Reads["job"]; readonly ttl: string }
  ) => Promise<Products>
  readonly delete: (options: { readonly key: string }) => Promise<unknown>
}

interface BentoStore {
  readonly useL1Layer: (driver: object) => BentoStore
  readonly useL2Layer: (driver: object) => BentoStore
}

interface BentoModule {
  readonly BentoCache: new(config: { readonly default: string; readonly stores: object }) => BentoCache
  readonly bentostore: () => BentoStore
}

interface BentoDriverModule {
  readonly redisDriver: (config: { readonly connection: PeerRedis }) => object
}

interface BentoMemoryModule {
  readonly memoryDriver: (config: { readonly maxItems: number }) => object
}

const openBentocache = (hasMemoryTier: boolean): Contender["open"] => async (url) => {
  const { Redis } = await loadPeer<{ readonly Redis: PeerRedisClass }>("ioredis")
  const { BentoCache, bentostore } = await loadPeer<BentoModule>("bentocache")
  const { redisDriver } = await loadPeer<BentoDriverModule>("bentocache/drivers/redis")
  const { memoryDriver } = await loadPeer<BentoMemoryModule>("bentocache/drivers/memory")
  const store = hasMemoryTier ? bentostore().useL1Layer(memoryDriver({ maxItems: 1_000 })) : bentostore()
  const redis = store.useL2Layer(redisDriver({ connection: new (counted(Redis))(url) }))
  const cache = new BentoCache({ default: "redis", stores: { redis } })
  const cached = (key: string, factory: Reads["job"]) => cache.getOrSet({ key, factory, ttl: "1h" })
  return { read: reads(cached), calls: { cached }, forget: (key) => cache.delete({ key }) }
}

export const bentocache: Contender = {
  name: "bentocache",
  options: "1.6.1, ioredis 5; `getOrSet` with a `ttl` of an hour, on Redis only, without its memory tier",
  open: openBentocache(false)
}

export const bentocacheInMemory: Contender = {
  name: "bentocache with its memory tier",
  options: "the same, with 1,000 results in memory. A hit there does not ask Redis, so it can be outdated",
  open: openBentocache(true)
}
