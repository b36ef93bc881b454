/** effect-dlock, from its sources. */
import * as Edition from "#edition"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Redis } from "ioredis"
import { setTimeout as sleep } from "node:timers/promises"
import { Dlock, DlockPromise, PubSubLayer, RedisLayer } from "../../src/index.js"
import type { Contender, Session } from "../contender.js"
import { counted, countedClient } from "../support/counting.js"
import type { WithLock } from "../support/loops.js"
import { effectContentions, effectCycles, fiberEach, whilst } from "../support/loops.js"
import { loadPeer } from "../support/peers.js"

type DlockLayer = ReturnType<typeof Dlock.layerRedis>

const start = async (layer: DlockLayer) => {
  counted(Redis)
  const runtime = ManagedRuntime.make(layer)
  // The first use opens the connections, and learns the server's clock. It also loads the scripts into the server.
  await runtime.runPromise(Dlock.withLock(Effect.sleep(100), `first use by ${process.pid}`))
  return runtime
}

const withLock: WithLock<Dlock.Dlock> = (key, body) => Dlock.withLock(({ fencingToken }) => body(fencingToken), key)

const withPermitOf = (permits: number): WithLock<Dlock.Dlock> => (key, body) =>
  Effect.flatMap(Dlock.semaphore(key, { permits }), (semaphore) => semaphore.withPermits(1)(() => body()))

const keepIf = (isKept: boolean) => isKept ? { keep: "1 minute" } as const : {}

export const openOn = async (layer: DlockLayer): Promise<Session> => {
  const runtime = await start(layer)
  // Servers start one fiber for each request in this way. `runtime.runFork` would also keep a list of them.
  const fork = await runtime.runPromise(
    Effect.withFiber((fiber) => Effect.succeed(Edition.starter<Dlock.Dlock>(fiber)))
  )
  return {
    cycle: (work) => runtime.runPromise(effectCycles(Effect, withLock)(work)),
    multi: ({ again, body, keys }) =>
      runtime.runPromise(whilst(Effect, again, () => Dlock.withMulti(Effect.sync(body), keys))),
    contend: (work) => runtime.runPromise(effectContentions(Effect, withLock)(work)),
    semaphore: (work) => runtime.runPromise(effectContentions(Effect, withPermitOf(work.permits))(work)),
    fanout: ({ callers, ids, job, landed }) => {
      const ask = (id: string) => Effect.map(Dlock.fanout(id, Effect.promise(() => job(id))), landed)
      return fiberEach(fork, ids.flatMap((id) => Array.from({ length: callers }, () => ask(id))))
    },
    view: ({ id, isKept, onText, source }) => {
      const parts = Dlock.fanoutStream(
        id,
        Stream.suspend(() => Stream.fromAsyncIterable(source(), String)),
        keepIf(isKept)
      )
      return runtime.runPromise(Stream.runForEach(parts, (part) => Effect.sync(() => onText(part))))
    },
    calls: {
      lock: (key, job) => runtime.runPromise(Dlock.withLock(Effect.promise(job), key)),
      fanout: (id, job) => runtime.runPromise(Dlock.fanout(id, Effect.promise(job)))
    }
  }
}

/** A separate layer, because the ttl is an option of the layer. */
const hold = async (url: string, keys: ReadonlyArray<string>, ttlMillis: number) => {
  const runtime = await start(Dlock.layerRedis({ url, ttl: ttlMillis }))
  const scope = Effect.runSync(Scope.make("parallel"))
  await runtime.runPromise(
    Effect.forEach(keys, (key) => Dlock.lock(key), { concurrency: 256, discard: true }).pipe(Scope.provide(scope))
  )
  return async () => {
    await runtime.runPromise(Scope.close(scope, Exit.void))
    await runtime.dispose()
  }
}

export const ours: Contender = {
  name: "effect-dlock",
  options: "Effect 4, ioredis 6; `Dlock.layerRedis({ url })` with all defaults, and `withLock` or `withPermits`",
  open: async (url) => ({ ...await openOn(Dlock.layerRedis({ url })), hold: (keys, ttl) => hold(url, keys, ttl) })
}

export const oursWithPromises: Contender = {
  name: "effect-dlock with promises",
  options: "`DlockPromise.make({ url })` with all defaults, and `withLock` with an async function",
  open: async (url) => {
    counted(Redis)
    const locks = DlockPromise.make({ url })
    await locks.withLock(`first use by ${process.pid}`, () => sleep(100))
    return {
      cycle: ({ again, body, keys, nextKey }) =>
        Promise.all(keys.map(async (key) => {
          do await locks.withLock(nextKey(key), async () => body())
          while (again())
        })),
      view: async ({ id, isKept, onText, source }) => {
        for await (const part of locks.fanoutStream(id, source, keepIf(isKept))) onText(part)
      },
      calls: { lock: (key, job) => locks.withLock(key, job), fanout: (id, job) => locks.fanout(id, job) }
    }
  }
}

/** In an application that has this many services of its own. */
export const oursAmong = (services: number): Contender => ({
  name: `effect-dlock among ${services.toLocaleString("en-US")} services`,
  options: "the defaults, with that many other services in the context of each caller",
  open: (url) => {
    const others = new Map(Array.from({ length: services }, (_, i) => [`bench/Service${i}`, {}]))
    return openOn(Layer.merge(Dlock.layerRedis({ url }), Layer.succeedContext(Context.makeUnsafe<never>(others))))
  }
})

export const oursUnawaited: Contender = {
  name: "effect-dlock, release not awaited",
  options: "`Dlock.layerRedis` with `awaitRelease: false`",
  open: (url) => openOn(Dlock.layerRedis({ url, awaitRelease: false }))
}

type NodeRedisClient = Parameters<typeof RedisLayer.layerNodeRedis>[0]

export const oursOnNodeRedis: Contender = {
  name: "effect-dlock on node-redis",
  options: "the defaults with `RedisLayer.layerNodeRedis`, on node-redis 6",
  open: async (url) => {
    const { createClient } = await loadPeer<{ createClient: (options: { url: string }) => NodeRedisClient }>("redis")
    // The process ends with the benchmark, and the connection with it.
    const client = countedClient(createClient({ url }))
    await client.connect()
    return openOn(Dlock.layer.pipe(Layer.provide(PubSubLayer.layer), Layer.provide(RedisLayer.layerNodeRedis(client))))
  }
}

/** The same code. Its worker is built with the edition for Effect 3. */
export const oursOnEffect3: Contender = {
  ...ours,
  name: "effect-dlock on Effect 3",
  options: "the defaults on Effect 3",
  edition: 3
}
