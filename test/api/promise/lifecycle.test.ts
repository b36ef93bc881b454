import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Redis } from "ioredis"
import { AsyncResource } from "node:async_hooks"
import { randomUUID } from "node:crypto"
import { redisUrl } from "../../support/needs.js"
import { isHeld, manualJob, rejectionOf, test, untilAborted } from "./support.js"

const assertClosed = (error: unknown) => {
  assert(error instanceof DlockPromise.BackendError)
  assert.include(error.message, "closed")
}

describe("making and closing locks for promises", () => {
  it("Two instances on one Redis exclude each other, and notice a call of one inside the other", async () => {
    const [url, key] = [redisUrl(), randomUUID()]
    const [a, b] = [DlockPromise.make({ url }), DlockPromise.make({ url })]
    assert.isTrue(await a.withLock(key, () => isHeld(b, key)))
    assert.deepInclude(await rejectionOf(a.withLock(key, () => b.withLock(key, () => {}))), { reason: "Reentrant" })
    assert.lengthOf((await a.health()).servers, 1)
    await Promise.all([a.close(), b.close()])
  })

  it("A URL or a client in place of the options is refused, and its text is not repeated", () => {
    for (const source of ["redis://:s3cret@cache", new Redis({ lazyConnect: true }), null]) {
      assert.throws(() => DlockPromise.make(source as never), TypeError, /^(?!.*s3cret).*needs options/)
    }
  })

  it("The first call builds the layer, a failed build is tried again, and `close` releases it once", async () => {
    const log: Array<string> = []
    const resource = Effect.acquireRelease(
      Effect.suspend(() => log.push("build") === 1 ? Effect.fail("no config") : Effect.void),
      () => Effect.sync(() => log.push("release"))
    )
    const locks = DlockPromise.make(Layer.merge(Dlock.layerMemory, Layer.effectDiscard(resource)))
    assert.deepStrictEqual(log, [])
    assert.strictEqual(await rejectionOf(locks.health()), "no config")
    await Promise.all([locks.health(), locks.health()])
    await Promise.all([locks.close(), locks.close()])
    assert.deepStrictEqual(log, ["build", "build", "release"])
  })

  it("A call can be cancelled while the layer is being built", async () => {
    const locks = DlockPromise.make(Layer.merge(Dlock.layerMemory, Layer.effectDiscard(Effect.never)))
    const request = new AbortController()
    const call = rejectionOf(locks.withLock("k", () => {}, { signal: request.signal }))
    request.abort("gone")
    assert.strictEqual(await call, "gone")
  })

  test("`close` rejects waiting and new calls, and lets a running job finish under its lock", async (setup) => {
    const { a, b, key, waiting } = setup
    const job = manualJob()
    const running = a.withLock(key, async (context) => {
      await job.run(context)
      return a.withLock(`${key}-2`, () => "done")
    })
    const signal = await job.started
    const waiter = rejectionOf(a.withLock(key, () => assert.fail("ran")))
    await waiting(1)
    let isClosed = false
    const closed = a.close().then(() => isClosed = true)
    assertClosed(await waiter)
    assertClosed(await rejectionOf(a.fanout(key, () => 1)))
    assert.deepStrictEqual([await isHeld(b, key), signal.aborted, isClosed], [true, false, false])
    job.resolve()
    await closed
    assert.strictEqual(await running, "done")
    assert.isFalse(await isHeld(b, key))
  })

  test("`close` stops a singleton, and waits for a shared job that has outlived its caller", async (setup) => {
    const { a, b, key } = setup
    const [daemon, shared, request] = [manualJob(), manualJob<number>(), new AbortController()]
    const leading = a.singleton(key, daemon.run)
    const left = rejectionOf(a.fanout(key, shared.run, { signal: request.signal, linger: "1 hour", keep: "1 hour" }))
    const [daemonSignal, sharedSignal] = await Promise.all([daemon.started, shared.started])
    request.abort()
    await left
    let isClosed = false
    const closed = a.close().then(() => isClosed = true)
    await untilAborted(daemonSignal)
    daemon.resolve()
    await leading
    assert.deepStrictEqual([await isHeld(b, key), sharedSignal.aborted, isClosed], [false, false, false])
    shared.resolve(1)
    await closed
    assert.strictEqual(await b.fanout(key, () => 2, { keep: "1 hour" }), 1)
  })

  it("The result of a job that ends during `close` reaches Redis before the connections close", async () => {
    const [url, key] = [redisUrl(), randomUUID()]
    const [a, b] = [DlockPromise.make({ url }), DlockPromise.make({ url })]
    const [job, request] = [manualJob<number>(), new AbortController()]
    const left = rejectionOf(a.fanout(key, job.run, { signal: request.signal, linger: "1 hour", keep: "1 hour" }))
    await job.started
    request.abort()
    await left
    const closed = a.close()
    job.resolve(1)
    await closed
    assert.strictEqual(await b.fanout(key, () => 2, { keep: "1 hour" }), 1)
    await b.close()
  })

  test("Code that a finished job has left behind cannot call while the locks close", async ({ a, key }) => {
    const leftBehind = await a.withLock(key, () => AsyncResource.bind(() => a.withLock(key, () => {})))
    const held = await a.acquire(`${key}:other`)
    const closed = a.close()
    assert.instanceOf(await rejectionOf(leftBehind()), DlockPromise.BackendError)
    await held.release()
    await closed
  })

  test("A job of another instance cannot call closed locks", async ({ a, b, key }) => {
    await a.close()
    assert.instanceOf(await b.withLock(key, () => rejectionOf(a.health())), DlockPromise.BackendError)
  })

  test("During `close`, a job keeps waiting for a lock, but cannot start a singleton", async (setup) => {
    const { a, b, key, waiting } = setup
    const held = await b.acquire(key)
    const job = a.withLock(`${key}:outer`, async () => {
      await a.withLock(key, () => {})
      return rejectionOf(a.singleton(key, () => {}))
    })
    await waiting(1)
    const closed = a.close()
    await held.release()
    assert.instanceOf(await job, DlockPromise.BackendError)
    await closed
  })

  test("A caller of `fanout` gets its result during `close`", async ({ a, key }) => {
    const job = manualJob<number>()
    const result = a.fanout(key, job.run)
    await job.started
    const closed = a.close()
    job.resolve(1)
    assert.strictEqual(await result, 1)
    await closed
  })

  test("The end of its block closes an instance", async ({ a }) => {
    {
      await using locks = a
      await locks.health()
    }
    assert.instanceOf(await rejectionOf(a.health()), DlockPromise.BackendError)
  })

  test("A job that `close` tells to stop can call `close` too", async ({ a, key }) => {
    const job = manualJob()
    const leading = a.singleton(key, job.run)
    const signal = await job.started
    const closedAgain = new Promise((resolve) => signal.addEventListener("abort", () => resolve(a.close())))
    const closed = a.close()
    await untilAborted(signal)
    job.resolve()
    await Promise.all([leading, closed, closedAgain])
  })

  it("A job that was abandoned after `maxRun` gets no lock once `close` has ended", async () => {
    const [locks, job] = [DlockPromise.make(Dlock.layerMemory), manualJob()]
    const late = await new Promise<() => Promise<void>>((resolve) =>
      rejectionOf(locks.fanout("id", (context) => {
        resolve(AsyncResource.bind(() => locks.withLock("k", () => {})))
        return job.run(context)
      }, { maxRun: 10 }))
    )
    await locks.close()
    assertClosed(await rejectionOf(late()))
    job.resolve()
  })

  test("A job can close its own locks", async ({ a, b, key }) => {
    assert.isTrue(await a.withLock(key, () => a.close().then(() => isHeld(b, key))))
    await a.close()
    assert.isFalse(await isHeld(b, key))
  })
})
