/** The examples for promises, on several instances that share a Redis. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { expect, onTestFinished, vi } from "vitest"
import { cachedCatalog } from "../../../examples/promiseCache.js"
import { orders } from "../../../examples/promiseHandOver.js"
import { onTick } from "../../../examples/promiseScheduler.js"
import { accessToken } from "../../../examples/promiseToken.js"
import { longTtl } from "../../support/longTtl.js"
import { sharedRedis } from "../../support/needs.js"
import { isFree, untilWaiting } from "../../support/processes.js"
import { redis } from "../../support/redisServer.js"
import { spawnWorker } from "../../support/workers.js"
import { spyOnErrors } from "./support.js"

const threeReplicas = () => {
  const options = { ...sharedRedis(), prefix: randomUUID(), ttl: longTtl }
  const replicas = [DlockPromise.make(options), DlockPromise.make(options), DlockPromise.make(options)] as const
  onTestFinished(async () => {
    await Promise.all(replicas.map((locks) => locks.close()))
  })
  return replicas
}

describe("a job that another scheduler starts", () => {
  it("Three replicas with skewed clocks run the job once per tick", async () => {
    const errors = spyOnErrors()
    // A store in memory has only one instance, which stands for all replicas. The fake clock lets the `hold` pass.
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const locks = DlockPromise.make(Dlock.layerMemory)
    const runs: Array<string> = []
    for (const tick of [1, 2, 3]) {
      // Each replica ticks 10 seconds after the previous one, when the job has long finished.
      for (const replica of ["a", "b", "c"]) {
        await onTick(locks, "report", async () => void runs.push(`${tick}${replica}`))
        await vi.advanceTimersByTimeAsync(10_000)
      }
      await vi.advanceTimersByTimeAsync(30_000)
    }
    await locks.close()
    assert.deepStrictEqual(runs, ["1a", "2a", "3a"])
    assert.deepStrictEqual(errors, [])
  })

  it("On Redis, late replicas skip the tick even if the first one has shut down", async () => {
    const errors = spyOnErrors()
    let runs = 0
    for (const locks of threeReplicas()) {
      await onTick(locks, "report", async () => void runs++)
      await locks.close()
    }
    assert.strictEqual(runs, 1)
    assert.deepStrictEqual(errors, [])
  })

  it("A job that does not get another lock is reported, and not mistaken for a skipped tick", async () => {
    const errors = spyOnErrors()
    const [a, b] = threeReplicas()
    await using _ = await b.acquire("table")
    await onTick(a, "report", () => a.withLock("table", () => {}, { wait: 0 }))
    assert.deepStrictEqual(errors.map(([message, { key }]) => [message, key]), [["report failed", "table"]])
  })
})

describe("the cache for promises", () => {
  it("Three replicas share one load, and all of them see a new price", async () => {
    let [price, loads] = [2, 0]
    const catalog = {
      load: async () => ({ price, load: ++loads }),
      save: async (_: string, changed: number) => void (price = changed)
    }
    const replicas = threeReplicas()
    // Connecting must not count against the callers' timeout.
    await Promise.all(replicas.map((locks) => locks.health()))
    const prices = () =>
      Promise.all(replicas.map(async (locks) => (await cachedCatalog(locks, catalog).product("apple")).price))
    assert.deepStrictEqual([await prices(), await prices(), loads], [[2, 2, 2], [2, 2, 2], 1])
    await cachedCatalog(replicas[0], catalog).setPrice("apple", 3)
    assert.deepStrictEqual([await prices(), loads], [[3, 3, 3], 2])
  })
})

describe("the token for promises", () => {
  it("Three replicas share one token, and one refresh after a 401", async () => {
    let issued = 0
    const fetchToken = async () => ({ accessToken: `token ${++issued}`, expiresInSeconds: 3_600 })
    const replicas = threeReplicas()
    const tokens = async (rejected?: string) => [
      ...new Set(await Promise.all(replicas.map((locks) => accessToken(locks, fetchToken, rejected))))
    ]
    assert.deepStrictEqual(await tokens(), ["token 1"])
    assert.deepStrictEqual(await tokens("token 1"), ["token 2"])
    assert.deepStrictEqual(await tokens("token 1"), ["token 2"])
    assert.strictEqual(issued, 2)
  })
})

describe("the worker for promises", () => {
  it.live("It waits for the customer's lock, writes the totals, and exits by itself", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const client = yield* Effect.acquireRelease(
        Effect.sync(() => new Redis(url)),
        (client) => Effect.sync(() => client.disconnect())
      )
      const locks = yield* Effect.acquireRelease(
        Effect.sync(() => DlockPromise.make({ url, ttl: longTtl })),
        (locks) => Effect.promise(() => locks.close())
      )
      const dlock = Context.get(yield* Layer.build(Dlock.layerRedis({ url })), Dlock.Dlock)
      const held = yield* Effect.promise(() => locks.acquire("customer:a"))
      yield* Effect.promise(() =>
        client.multi().rpush("orders:a", 1, 2).rpush("orders:b", 5).rpush("changed-customers", "a", "b").exec()
      )
      const worker = yield* Effect.acquireRelease(
        Effect.sync(() =>
          spawnWorker(new URL("../../../examples/promiseWorker.ts", import.meta.url), { env: { REDIS_URL: url } })
        ),
        ({ kill }) => Effect.promise(() => kill())
      )
      yield* untilWaiting(dlock, "customer:a", 1)
      yield* Effect.promise(() => client.rpush("orders:a", 4).then(() => held.release()))
      assert.deepStrictEqual(yield* Effect.promise(() => worker.exited), { code: 0, signal: null })
      assert.deepStrictEqual(yield* Effect.promise(() => client.mget("total:a", "total:b")), ["7", "5"])
      assert.isTrue(yield* isFree(dlock, "customer:b"))
      assert.strictEqual(worker.output(), "")
    }))
})

describe("the queue job for promises", () => {
  const makeShop = () => ({
    reserve: vi.fn(async () => {}),
    enqueue: vi.fn(async (_: { order: string; ticket: string }) => {}),
    ship: vi.fn(async () => {})
  })

  it("The job gets the lock once, ahead of a waiter, after the request's instance has closed", async () => {
    const [api, worker, rival] = threeReplicas()
    const shop = makeShop()
    await orders(api, shop).onRequest("1")
    await api.close()
    const shippedBefore = rival.withLock("order:1", () => shop.ship.mock.calls.length)
    await vi.waitUntil(async () => (await rival.inspect("order:1")).waiting, 20_000)
    const [job] = shop.enqueue.mock.lastCall!
    await orders(worker, shop).onJob(job)
    assert.strictEqual(await shippedBefore, 1)
    await expect(worker.adopt(job.ticket)).rejects.toMatchObject({ reason: "TicketOver" })
  })

  it.each([["reserve", 0], ["enqueue", 1]] as const)("If `%s` fails, `used` is %i for the TTL", async (step, used) => {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    await using locks = DlockPromise.make(Dlock.layerMemory)
    const shop = makeShop()
    shop[step].mockRejectedValue(new Error("down"))
    await expect(orders(locks, shop).onRequest("1")).rejects.toThrow("down")
    await vi.advanceTimersByTimeAsync(59_000)
    assert.strictEqual((await locks.inspect("order:1")).used, used)
    await vi.advanceTimersByTimeAsync(2_000)
    assert.strictEqual((await locks.inspect("order:1")).used, 0)
  })
})
