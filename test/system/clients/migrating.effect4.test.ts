/** The tables of docs/migrating.md. Each test runs a row with the real library, and then with its replacement. */
import { DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { setTimeout as sleep } from "node:timers/promises"
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest"
import { sharedRedis } from "../../support/needs.js"
import * as Old from "./packages/lockLibraries.js"

const { BackendError, LockAcquisitionError, LockLostError, MultiLockError } = DlockPromise

let redis: Redis
let locks: DlockPromise.Instance
let elsewhere: DlockPromise.Instance

beforeEach(() => {
  const options = { ...sharedRedis(), prefix: randomUUID() }
  redis = new Redis(options.url, { keyPrefix: randomUUID() })
  locks = DlockPromise.make(options)
  elsewhere = DlockPromise.make(options)
})

afterEach(async () => {
  await Promise.all([locks.close(), elsewhere.close()])
  redis.disconnect()
})

const job = async () => "done"
const isLocked = async (key: string) => (await elsewhere.inspect(key)).used > 0
const remaining = async (key: string) => (await elsewhere.inspect(key)).holders[0]?.remaining
const until = <A>(condition: () => A | Promise<A>) => vi.waitUntil(condition, { timeout: 20_000, interval: 10 })

describe("From redlock", () => {
  const redlock = (retryCount = 0) =>
    new Old.Redlock([redis], { retryCount, retryDelay: 10, retryJitter: 0, automaticExtensionThreshold: 1_500 })

  it("`using`, `withLock` and `withMulti` hold their keys beyond the TTL, and return the job's result", async () => {
    const ttl = 2_000
    const held = await Promise.all([
      redlock().using(["a", "b"], ttl, () => sleep(ttl + 100).then(() => redis.exists("a", "b"))),
      locks.withLock("k", () => sleep(ttl + 100).then(() => isLocked("k")), { ttl }),
      locks.withMulti(["a", "b"], () => sleep(ttl + 100).then(() => Promise.all(["a", "b"].map(isLocked))), { ttl })
    ])
    expect(held).toEqual([2, true, [true, true]])
  })

  it.each([[0, 0], [2, 20]])("Handles refuse `retryCount: %i` and `wait: %i` until released", async (retries, wait) => {
    const old = await (await redlock().acquire(["a", "b"], 10_000)).extend(60_000)
    expect(await redis.pttl("b")).toBeGreaterThan(10_000)
    await expect(redlock(retries).acquire(["b"], 10_000)).rejects.toThrow(Old.ExecutionError)
    await old.release()
    expect(await redis.exists("a", "b")).toBe(0)

    const lock = await locks.acquireMulti(["a", "b"], { ttl: 10_000, wait })
    await lock.extend(60_000)
    expect(await remaining("b")).toBeGreaterThan(10_000)
    await expect(elsewhere.acquire("b", { wait })).rejects.toThrow(LockAcquisitionError)
    await expect(elsewhere.acquireMulti(["b", "c"], { wait })).rejects.toThrow(MultiLockError)
    expect(await elsewhere.tryAcquireMulti(["b", "c"])).toBeUndefined()
    await lock.release()
    expect(await Promise.all(["a", "b", "c"].map(isLocked))).toEqual([false, false, false])
  })

  it("`hold` keeps a key like a lock that is left to expire, also after `close`", async () => {
    await redlock().acquire(["k"], 60_000)
    await expect(redlock().acquire(["k"], 60_000)).rejects.toThrow(Old.ExecutionError)

    await locks.singleton("k", job, { hold: 60_000, wait: 0 })
    await locks.close()
    await expect(elsewhere.singleton("k", job, { hold: 60_000, wait: 0 })).rejects.toThrow(LockAcquisitionError)
  })

  it("`signal.error` becomes `signal.reason`", async () => {
    const causes: Array<unknown> = []
    await expect(
      redlock().using(["k"], 1_600, async (signal) => {
        await redis.del("k")
        causes.push(await until(() => signal.error))
      })
    ).rejects.toThrow(Old.ExecutionError)

    await expect(locks.withLock("k", async ({ signal }) => {
      await elsewhere.forceRelease("k")
      causes.push(await until(() => signal.reason))
    })).rejects.toThrow(LockLostError)
    expect(causes).toEqual([expect.any(Old.ExecutionError), expect.any(LockLostError)])
  })

  it("Without a connection, `ExecutionError` becomes `BackendError`", async () => {
    await redis.quit()
    await until(() => redis.status === "end")
    await expect(redlock().acquire(["k"], 10_000)).rejects.toThrow(Old.ExecutionError)

    await using offline = DlockPromise.make({ client: redis })
    await expect(offline.acquire("k")).rejects.toThrow(BackendError)
  })
})

describe("From redis-semaphore", () => {
  it("Its `tryAcquire` waits like our `acquire`, and a timeout is an error in both", async () => {
    const old = new Old.Mutex(redis, "k")
    await old.acquire()
    await expect(new Old.Mutex(redis, "k", { acquireTimeout: 20 }).acquire()).rejects.toThrow(Old.TimeoutError)
    const next = new Old.Mutex(redis, "k")
    expect(await Promise.all([next.tryAcquire(), old.release()])).toEqual([true, undefined])
    await next.release()

    const lock = await locks.acquire("k")
    await expect(elsewhere.acquire("k", { wait: 20 })).rejects.toThrow(LockAcquisitionError)
    expect(await elsewhere.tryAcquire("k")).toBeUndefined()
    const waiter = elsewhere.acquire("k", { wait: 10_000 })
    await until(async () => (await locks.inspect("k")).waiting)
    await lock.release()
    await (await waiter).release()
  })

  it("Semaphores count the same permits", async () => {
    const old = [new Old.Semaphore(redis, "k", 3), new Old.MultiSemaphore(redis, "k", 3, 2)]
    await Promise.all(old.map((permit) => permit.acquire()))
    expect(await new Old.Semaphore(redis, "k", 3, { acquireAttemptsLimit: 1 }).tryAcquire()).toBe(false)
    await Promise.all(old.map((permit) => permit.release()))

    const semaphore = locks.semaphore("k", { permits: 3 })
    const handles = await Promise.all([1, 2].map((n) => semaphore.acquire(n, { wait: 0 })))
    expect(await semaphore.tryAcquire(1)).toBeUndefined()
    await Promise.all(handles.map((handle) => handle.release()))
    expect(await semaphore.available()).toBe(3)
  })

  it("Both expire without renewal, but only our `release` then rejects", async () => {
    const old = new Old.Mutex(redis, "k", { lockTimeout: 50, refreshInterval: 0 })
    await old.acquire()
    await until(async () => await redis.exists("mutex:k") === 0)
    await old.release()

    const lock = await locks.acquire("k", { ttl: 500, renew: false })
    await until(async () => !await isLocked("k"))
    await expect(lock.release()).rejects.toThrow(LockLostError)
  })

  it("`onLockLost` becomes the signal", async () => {
    const onLockLost = vi.fn()
    await new Old.Mutex(redis, "k", { refreshInterval: 10, onLockLost }).acquire()
    await redis.del("mutex:k")
    await until(() => onLockLost.mock.calls.length)

    const lock = await locks.acquire("k")
    await elsewhere.forceRelease("k")
    await until(() => lock.signal.aborted)
    await expect(lock.release()).rejects.toThrow(LockLostError)
  })

  it("An `identifier` passes a lock on, as a ticket does and `metadata` does not", async () => {
    await new Old.Mutex(redis, "k", { identifier: "me", refreshInterval: 0 }).acquire()
    await new Old.Mutex(redis, "k", { identifier: "me", acquiredExternally: true }).release()
    expect(await redis.exists("mutex:k")).toBe(0)

    const lock = await locks.acquire("k", { metadata: "me" })
    expect((await elsewhere.inspect("k")).holders).toMatchObject([{ metadata: "me" }])
    expect(await elsewhere.tryAcquire("k", { metadata: "me" })).toBeUndefined()
    await (await elsewhere.adopt(await lock.handOver())).release()
    expect(await isLocked("k")).toBe(false)
  })
})

describe("From verrou", () => {
  const verrou = () => new Old.LockFactory(new Old.RedisStore({ connection: redis }))

  it("The results of jobs have other shapes", async () => {
    expect(await verrou().createLock("k").run(job)).toEqual([true, "done"])
    expect(await verrou().createLock("k").runImmediately(job)).toEqual([true, "done"])

    expect(await locks.withLock("k", job)).toBe("done")
    expect(await locks.withLockIfAvailable("k", job)).toEqual({ acquired: true, value: "done" })
  })

  it("A held key refuses others until `forceRelease`, and only our timeout rejects", async () => {
    await verrou().createLock("k").acquire()
    const old = verrou().createLock("k")
    expect(await old.acquire({ retry: { timeout: 20, delay: 10 } })).toBe(false)
    expect(await old.acquireImmediately()).toBe(false)
    expect(await old.runImmediately(job)).toEqual([false, null])
    expect(await old.isLocked()).toBe(true)
    await old.forceRelease()
    expect(await old.isLocked()).toBe(false)

    const lock = await locks.acquire("k")
    await expect(elsewhere.acquire("k", { wait: 20 })).rejects.toThrow(LockAcquisitionError)
    expect(await elsewhere.tryAcquire("k")).toBeUndefined()
    expect(await elsewhere.withLockIfAvailable("k", job)).toEqual({ acquired: false })
    expect(await isLocked("k")).toBe(true)
    await elsewhere.forceRelease("k")
    expect(await isLocked("k")).toBe(false)
    await expect(lock.release()).rejects.toThrow(LockLostError)
  })

  it("Only its `extend` can shorten a lock", async () => {
    const old = verrou().createLock("k", 60_000)
    await old.acquire()
    await old.extend(10_000)
    expect(await redis.pttl("k")).toBeLessThanOrEqual(10_000)

    await using lock = await locks.acquire("k", { ttl: 60_000, renew: false })
    await lock.extend(10_000)
    expect(await remaining("k")).toBeGreaterThan(10_000)
  })

  it("A serialized lock is shared, but a ticket has one taker", async () => {
    const old = verrou().createLock("k")
    await old.acquire()
    await verrou().restoreLock(old.serialize()).extend(10_000)
    await old.extend(10_000)
    await verrou().restoreLock(old.serialize()).release()
    expect(await old.isLocked()).toBe(false)

    const lock = await locks.acquire("k")
    const ticket = await lock.handOver()
    await expect(lock.extend()).rejects.toThrow(LockLostError)
    const adopted = await elsewhere.adopt(ticket)
    await expect(locks.adopt(ticket)).rejects.toMatchObject({ reason: "TicketOver" })
    await adopted.release()
    expect(await isLocked("k")).toBe(false)
  })
})
