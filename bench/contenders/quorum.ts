/** Locks on three independent servers. `open` gets their urls in one text, with spaces between. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Redis } from "ioredis"
import { Dlock, RedisLayer } from "../../src/index.js"
import type { Contender } from "../contender.js"
import { counted } from "../support/counting.js"
import { contentions, cycles, effectContentions, effectCycles } from "../support/loops.js"
import type { PeerRedis, PeerRedisClass } from "../support/peers.js"
import { loadPeer } from "../support/peers.js"

const urlsIn = (urls: string) => urls.split(" ")

const contend = effectContentions(
  Effect,
  (key: string) => Effect.map(Dlock.lock(key), ({ fencingToken }) => ({ fence: fencingToken }))
)
const cycle = effectCycles(Effect, (key: string) => Dlock.once(key))

const openOurs = (away: ReadonlyArray<string>): Contender["open"] => async (urls) => {
  counted(Redis)
  const servers = [...urlsIn(urls), ...away].map((url) => RedisLayer.layer({ url }))
  // A server that is new to the prefix grants nothing for a ttl.
  const runtime = ManagedRuntime.make(Layer.orDie(Dlock.layerQuorum(servers, { ttl: "3 seconds" })))
  await runtime.runPromise(Dlock.withLock(Effect.sleep(100), `first use by ${process.pid}`))
  return { cycle: (work) => runtime.runPromise(cycle(work)), contend: (work) => runtime.runPromise(contend(work)) }
}

export const oursOnThree: Contender = {
  name: "effect-dlock, a quorum",
  options: "`Dlock.layerQuorum` of 3 servers, `ttl` of 3 seconds",
  servers: 3,
  open: openOurs([])
}

export const releasedOnThree: Contender = {
  ...oursOnThree,
  name: "effect-dlock 4.0.0 on three",
  options: "the same with the last release",
  edition: "released"
}

export const oursOnTwoOfThree: Contender = {
  name: "effect-dlock, a quorum with a dead server",
  options: "the same, where nobody listens at the third address",
  servers: 2,
  open: openOurs(["redis://127.0.0.1:1"])
}

interface Redlock {
  readonly acquire: (
    keys: ReadonlyArray<string>,
    ttlMillis: number
  ) => Promise<{ readonly release: () => Promise<unknown> }>
  readonly on: (event: "error", listener: () => void) => void
}

type RedlockClass = new(
  clients: ReadonlyArray<PeerRedis>,
  settings: { readonly retryCount: number; readonly retryDelay: number; readonly retryJitter: number }
) => Redlock

const clientsOf = async (urls: string) => {
  const { Redis } = await loadPeer<{ readonly Redis: PeerRedisClass }>("ioredis")
  return urlsIn(urls).map((url) => new (counted(Redis))(url))
}

export const redlockOnThree: Contender = {
  name: "redlock 5 on three",
  options: "as redlock 5, on 3 servers",
  servers: 3,
  open: async (urls) => {
    const { Redlock } = await loadPeer<{ readonly Redlock: RedlockClass }>("@sesamecare-oss/redlock")
    const redlock = new Redlock(await clientsOf(urls), { retryCount: -1, retryDelay: 10, retryJitter: 5 })
    redlock.on("error", () => {})
    const take = async (key: string) => {
      const lock = await redlock.acquire([key], 10_000)
      // This fails if one server lacked the lock, even if a majority had it.
      return () => lock.release().catch(() => {})
    }
    return { cycle: cycles(take), contend: contentions(take) }
  }
}

interface Universal {
  readonly IoredisAdapter: new(client: PeerRedis) => object
  readonly createRedlock: (config: {
    readonly adapters: ReadonlyArray<object>
    readonly key: string
    readonly ttl: number
    readonly retryAttempts: number
    readonly retryDelay: number
  }) => { readonly acquire: () => Promise<object>; readonly release: (handle: object) => Promise<boolean> }
}

export const redlockUniversalOnThree: Contender = {
  name: "redlock-universal on three",
  options: "`createRedlock` on 3 servers, `retryDelay: 10`, `retryAttempts: 100,000`",
  servers: 3,
  open: async (urls) => {
    const { IoredisAdapter, createRedlock } = await loadPeer<Universal>("redlock-universal")
    const adapters = (await clientsOf(urls)).map((client) => new IoredisAdapter(client))
    const take = async (key: string) => {
      const lock = createRedlock({ adapters, key, ttl: 10_000, retryAttempts: 100_000, retryDelay: 10 })
      const handle = await lock.acquire()
      return () => lock.release(handle).catch(() => {})
    }
    return { cycle: cycles(take), contend: contentions(take) }
  }
}
