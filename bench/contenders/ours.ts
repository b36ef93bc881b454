/** effect-dlock, from its sources. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import { Redis } from "ioredis"
import { Dlock, PubSubLayer, RedisLayer } from "../../src/index.js"
import type { Contender, Session } from "../contender.js"
import { counted, countedClient } from "../support/counting.js"
import { effectContentions, effectCycles, effectMultis, fiberEach, repeated } from "../support/loops.js"
import { loadPeer } from "../support/peers.js"

const service = async (url: string, options?: Dlock.Options, layer = Dlock.layerRedis({ url, ...options })) => {
  const runtime = ManagedRuntime.make(layer)
  // The first use opens the connections, and learns the server's clock. It also loads the scripts into the server.
  await runtime.runPromise(Dlock.withLock(Effect.sleep(100), `first use by ${process.pid}`))
  return runtime
}

const contend = effectContentions(
  Effect,
  (key: string) => Effect.map(Dlock.lock(key), ({ fencingToken }) => ({ fence: fencingToken }))
)
const contendFor = (permits: number) =>
  effectContentions(Effect, (key: string) =>
    Dlock.semaphore(key, { permits }).pipe(
      Effect.flatMap((semaphore) => semaphore.take()),
      Effect.as({ fence: undefined })
    ))

/** A separate layer, because the ttl is an option of the layer. */
const hold = async (url: string, keys: ReadonlyArray<string>, ttlMillis: number) => {
  const runtime = await service(url, { ttl: ttlMillis })
  const scope = Effect.runSync(Scope.make("parallel"))
  await runtime.runPromise(
    Effect.forEach(keys, (key) => Dlock.lock(key), { concurrency: 256, discard: true }).pipe(Scope.provide(scope))
  )
  return async () => {
    await runtime.runPromise(Scope.close(scope, Exit.void))
    await runtime.dispose()
  }
}

const openWith = (
  options?: Dlock.Options,
  connect?: (url: string) => Promise<ReturnType<typeof Dlock.layerRedis>>
) =>
async (url: string): Promise<Session> => {
  counted(Redis)
  const runtime = await service(url, options, await connect?.(url))
  // Servers start one fiber for each request in this way. `runtime.runFork` would also keep a list of them.
  const fork = await runtime.runPromise(
    Effect.withFiber((fiber) => Effect.succeed(Edition.starter<Dlock.Dlock>(fiber)))
  )
  const cycle = effectCycles(Effect, (key: string) => Dlock.once(key))
  const multi = effectMultis(Effect, (keys) => Dlock.multi(keys))
  return {
    cycle: (work) => runtime.runPromise(cycle(work)),
    multi: (work) => runtime.runPromise(multi(work)),
    contend: (work) => runtime.runPromise(contend(work)),
    semaphore: (work) => runtime.runPromise(contendFor(work.permits)(work)),
    fanout: ({ callers, ids, job, landed }) => {
      const ask = (id: string) => Effect.map(Dlock.fanout(id, Effect.promise(() => job(id))), landed)
      return fiberEach(fork, ids.flatMap((id) => Array.from({ length: callers }, () => ask(id))))
    },
    hold: (keys, ttlMillis) => hold(url, keys, ttlMillis)
  }
}

export const ours: Contender = {
  name: "effect-dlock",
  options:
    "on Effect 4; `Dlock.layerRedis({ url })`, all defaults; `once` for free locks, `lock` to wait, inside one Effect program",
  open: openWith()
}

/** The same code. Its worker is built with the library in `test/released`. */
export const released: Contender = {
  ...ours,
  name: "effect-dlock 4.0.0",
  options: "the same with the last release",
  edition: "released"
}

export const oursWithLock: Contender = {
  name: "effect-dlock, withLock",
  options: "the same with `withLock`",
  open: async (url) => {
    counted(Redis)
    const runtime = await service(url)
    return {
      cycle: ({ body, keys, times }) =>
        runtime.runPromise(
          Effect.forEach(keys, (key) => repeated(Effect, times, Dlock.withLock(Effect.sync(body), key)), {
            concurrency: "unbounded",
            discard: true
          })
        )
    }
  }
}

type NodeRedisClient = Parameters<typeof RedisLayer.layerNodeRedis>[0]

/** Connects by node-redis. The process ends with the benchmark, and the connection with it. */
const onNodeRedis = async (url: string) => {
  const { createClient } = await loadPeer<{ createClient: (options: { url: string }) => NodeRedisClient }>("redis")
  const client = countedClient(createClient({ url }))
  await client.connect()
  return Dlock.layer.pipe(Layer.provide(PubSubLayer.layer), Layer.provide(RedisLayer.layerNodeRedis(client)))
}

export const oursOnNodeRedis: Contender = {
  ...ours,
  name: "effect-dlock on node-redis",
  options: "the same with `RedisLayer.layerNodeRedis`, on node-redis 6",
  open: openWith({}, onNodeRedis)
}

export const oursBesideReplica: Contender = {
  ...ours,
  name: "effect-dlock, a replica",
  options: "the same on a server with a replica, which is not asked",
  replicas: 1
}

export const oursConfirmed: Contender = {
  name: "effect-dlock, confirmed",
  options: "the same with `replicas: { count: 1, timeout: \"3 seconds\" }`",
  replicas: 1,
  open: openWith({ replicas: { count: 1, timeout: "3 seconds" } })
}

export const releasedConfirmed: Contender = {
  ...oursConfirmed,
  name: "effect-dlock 4.0.0, confirmed",
  options: "the same with the last release",
  edition: "released"
}

/** The same code. Its worker is built with the edition for Effect 3. */
export const oursOnEffect3: Contender = {
  ...ours,
  name: "effect-dlock on Effect 3",
  options: "the same on Effect 3",
  edition: 3
}

export const oursByPromise: Contender = {
  name: "effect-dlock, runPromise each",
  options: "the same with one `runPromise` an operation",
  open: async (url) => {
    counted(Redis)
    const runtime = await service(url)
    return {
      cycle: ({ body, keys, times }) =>
        Promise.all(keys.map(async (key) => {
          const once = Effect.scoped(Effect.map(Dlock.once(key), body))
          for (let i = 0; i < times; i++) await runtime.runPromise(once)
        })),
      multi: async ({ body, keys, times }) => {
        const multi = Effect.scoped(Effect.map(Dlock.multi(keys), body))
        for (let i = 0; i < times; i++) await runtime.runPromise(multi)
      }
    }
  }
}
