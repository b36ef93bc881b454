/** redis-semaphore 6. */
import type { Contender } from "../contender.js"
import { counted } from "../support/counting.js"
import { contentions, cycles } from "../support/loops.js"
import type { PeerRedis, PeerRedisClass } from "../support/peers.js"
import { loadPeer } from "../support/peers.js"

interface Lock {
  readonly acquire: () => Promise<void>
  readonly release: () => Promise<void>
}

interface Options {
  readonly lockTimeout?: number
  readonly acquireTimeout?: number
  readonly onLockLost?: () => void
}

export interface RedisSemaphore {
  readonly Mutex: new(client: PeerRedis, key: string, options?: Options) => Lock
  readonly Semaphore: new(client: PeerRedis, key: string, limit: number, options?: Options) => Lock
}

const take = async (lock: Lock) => {
  await lock.acquire()
  return () => lock.release()
}

const connect = async (url: string) => {
  const { Redis } = await loadPeer<{ readonly Redis: PeerRedisClass }>("ioredis")
  return { ...await loadPeer<RedisSemaphore>("redis-semaphore"), client: new (counted(Redis))(url) }
}

export const redisSemaphore: Contender = {
  name: "redis-semaphore",
  options:
    "6.0.0, ioredis 5; a new `Mutex` or `Semaphore` each time, as its README does; defaults (polls every 10 ms), "
    + "but `acquireTimeout` of a minute, as 10 s would fail waiters",
  open: async (url) => {
    const { Mutex, Semaphore, client } = await connect(url)
    const options = { acquireTimeout: 60_000 }
    const mutex = (key: string) => take(new Mutex(client, key, options))
    return {
      cycle: cycles(mutex),
      contend: contentions(mutex),
      semaphore: (work) => contentions((key) => take(new Semaphore(client, key, work.permits, options)))(work),
      calls: {
        lock: async (key, job) => {
          const release = await mutex(key)
          return job().finally(release)
        }
      },
      hold: async (keys, ttlMillis) => {
        const releases = await Promise.all(
          keys.map((key) => take(new Mutex(client, key, { ...options, lockTimeout: ttlMillis })))
        )
        return () => Promise.all(releases.map((release) => release()))
      }
    }
  }
}

export const redisSemaphoreUnawaited: Contender = {
  name: "redis-semaphore, release not awaited",
  options: "the same with `void mutex.release()`, which is not retried if it fails",
  open: async (url) => {
    const { Mutex, client } = await connect(url)
    return {
      cycle: cycles(async (key) => {
        const release = await take(new Mutex(client, key))
        return () => void release()
      })
    }
  }
}
