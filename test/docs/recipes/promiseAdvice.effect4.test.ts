/** What the manual says about parallel steps, handles and a new limit, and the worker when it fails or is stopped. */
import { Dlock, DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"
import { setTimeout } from "node:timers/promises"
import { expect, it, onTestFinished } from "vitest"
import { isLockLost } from "../../../examples/promiseLostLock.js"
import { isHeld, manualJob, rejectionOf, test } from "../../api/promise/support.js"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import { likePm2 } from "./support.js"

const error = new Error("A step failed")

test("`Promise.all` releases the lock while a step runs, whose next check aborts it", async ({ a, b, key }) => {
  const slow = manualJob()
  await expect(a.withLock(key, (lock) => Promise.all([slow.run(lock), Promise.reject(error)]))).rejects.toBe(error)
  expect(await isHeld(b, key)).toBe(false)
  expect((await slow.started).aborted).toBe(true)
})

const finishAll = <A>(steps: ReadonlyArray<Promise<A>>) => Promise.allSettled(steps).then(() => Promise.all(steps))

test("Awaiting `Promise.allSettled` first keeps the lock until the last step ends", async ({ a, b, key, waiting }) => {
  const slow = manualJob()
  const failure = rejectionOf(a.withLock(key, (lock) => finishAll([slow.run(lock), Promise.reject(error)])))
  await slow.started
  const next = b.withLock(key, () => finishAll([Promise.resolve(1), Promise.resolve(2)]))
  await waiting(1)
  expect(await isHeld(b, key)).toBe(true)
  slow.resolve()
  expect(await failure).toBe(error)
  expect(await next).toEqual([1, 2])
})

test("`await using` wraps a lost lock, `withLock` does not, and `isLockLost` finds both", async ({ a, b, key }) => {
  const lose = async ({ signal }: DlockPromise.LockContext) => {
    await b.forceRelease(key)
    await setTimeout(60_000, undefined, { signal })
  }
  const withHandle = async () => {
    await using lock = await a.acquire(key)
    await lose(lock)
  }
  const wrapped = await rejectionOf(withHandle())
  const plain = await rejectionOf(a.withLock(key, lose))
  expect(wrapped).toMatchObject({ name: "SuppressedError" })
  expect(plain).toBeInstanceOf(DlockPromise.LockLostError)
  expect([wrapped, plain, error].map(isLockLost)).toEqual([true, true, false])
})

test("A late try keeps the old limit of a semaphore until the next request", async ({ a, b, key, waiting }) => {
  const [before, after] = [a.semaphore(key, { permits: 1 }), b.semaphore(key, { permits: 3 })]
  const [one, two] = [await after.acquire(1), await after.acquire(2)]
  const queued = after.acquire()
  await waiting(1, "semaphore")
  expect(await before.tryAcquire()).toBeUndefined()
  await two.release()
  expect(await b.inspect(key, "semaphore")).toMatchObject({ used: 1, waiting: 1 })
  expect(await after.available()).toBe(0)
  await after.withPermitsIfAvailable(1, () => {})
  const granted = await queued
  expect(await after.available()).toBe(1)
  await Promise.all([one.release(), granted.release()])
})

it("The worker continues after a failure, and finishes only its current customer after SIGTERM", async () => {
  const server = await startRedis()
  onTestFinished(() => server.stop())
  const client = new Redis(server.url)
  onTestFinished(() => client.disconnect())
  await using locks = DlockPromise.make({ client })
  await using held = await locks.acquire("customer:b")
  await client.multi().set("orders:a", "no list").rpush("orders:b", 5).rpush("changed-customers", "a", "b", "c").exec()
  const example = new URL("../../../examples/promiseWorker.ts", import.meta.url)
  const worker = spawnWorker(example, { env: { REDIS_URL: server.url }, flags: likePm2 })
  onTestFinished(async () => void await worker.kill())
  await waitFor(async () => (await locks.inspect("customer:b")).waiting, 60_000)
  process.kill(worker.pid, "SIGTERM")
  await held.release()
  expect(await worker.exited).toEqual({ code: 0, signal: null })
  expect(worker.output()).toContain("WRONGTYPE")
  expect(await client.get("total:b")).toBe("5")
  expect(await client.lrange("failed-customers", 0, -1)).toEqual(["a"])
  expect(await client.lrange("changed-customers", 0, -1)).toEqual(["c"])
}, 90_000)

it("A unit test simulates a lost lock with `forceRelease`, and an outage with `close`", async () => {
  const locks = DlockPromise.make(Dlock.layerMemory)
  await expect(locks.withLock("k", () => locks.forceRelease("k"))).rejects.toBeInstanceOf(DlockPromise.LockLostError)
  await locks.close()
  await expect(locks.withLock("k", () => {})).rejects.toBeInstanceOf(DlockPromise.BackendError)
})
