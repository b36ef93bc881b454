/** The two libraries of the benchmarks on a struggling Redis, each with its defaults. */
import type { Cluster, Redis } from "ioredis"
import { DlockPromise } from "../../src/index.js"
import type { RedisSemaphore } from "../contenders/redisSemaphore.js"
import { loadPeer } from "./peers.js"

export interface Locker {
  readonly withLock: (key: string, job: () => Promise<void>) => Promise<void>
  /** Acquires a lock, and keeps it. */
  readonly hold: (key: string, onLost: () => void) => Promise<void>
}

export const ours = (url: string): Locker => {
  const locks = DlockPromise.make({ url, logger: { info() {}, warn() {}, error() {} } })
  return {
    withLock: (key, job) => locks.withLock(key, job),
    hold: async (key, onLost) => (await locks.acquire(key)).signal.addEventListener("abort", onLost)
  }
}

const { Mutex } = await loadPeer<RedisSemaphore>("redis-semaphore")

export const peer = (client: Redis | Cluster): Locker => ({
  withLock: async (key, job) => {
    const lock = new Mutex(client, key, { onLockLost() {} })
    await lock.acquire()
    await job()
    await lock.release()
  },
  hold: (key, onLockLost) => new Mutex(client, key, { onLockLost }).acquire()
})
