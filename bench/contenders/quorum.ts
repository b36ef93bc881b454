/** Locks on three independent servers. `open` gets their urls in one text, with spaces between. */
import { Dlock, RedisLayer } from "../../src/index.js"
import type { Contender } from "../contender.js"
import { counted } from "../support/counting.js"
import { contentions, cycles } from "../support/loops.js"
import type { PeerRedis, PeerRedisClass } from "../support/peers.js"
import { loadPeer } from "../support/peers.js"
import { openOn } from "./ours.js"

const urlsIn = (urls: string) => urls.split(" ")

export const oursOnThree: Contender = {
  name: "effect-dlock on three",
  options: "`Dlock.layerQuorum` of 3 servers, `ttl` of 3 seconds",
  servers: 3,
  // A server that is new to the prefix grants nothing for a ttl.
  open: (urls) => openOn(Dlock.layerQuorum(urlsIn(urls).map((url) => RedisLayer.layer({ url })), { ttl: "3 seconds" }))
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
