/** The recipes for a hand-over, a leader, tenants and a shutdown, with real BullMQ. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as TestClock from "effect/testing/TestClock"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { expect, onTestFinished, vi } from "vitest"
import { accept, complete } from "../../../examples/handOver.js"
import { layerConsumer } from "../../../examples/leader.js"
import { orders } from "../../../examples/promiseHandOver.js"
import { lead } from "../../../examples/promiseLeader.js"
import { longTtl } from "../../support/longTtl.js"
import { redisUrl } from "../../support/needs.js"
import { startRedis } from "../../support/redisServer.js"
import { spawnWorker } from "../../support/workers.js"
import type { Job } from "../../system/clients/packages/bullmq.js"
import { DelayedError, Queue, Worker } from "../../system/clients/packages/bullmq.js"
import { listingsOf } from "../listings.js"
import { spyOnErrors, writeProgram } from "./support.js"

const url = redisUrl()
const connection = { url }

/** Gives up before a ticket expires, so that a worker that waits for one fails its test. */
const until = (condition: () => boolean | Promise<boolean>) => vi.waitUntil(condition, 30_000)

const closing = <A extends { close(): Promise<void> }>(resource: A): A => {
  onTestFinished(() => resource.close())
  return resource
}

const makeGate = () => {
  const controller = new AbortController()
  return { opened: once(controller.signal, "abort"), open: () => controller.abort() }
}

const makeQueue = () => {
  const name = randomUUID()
  const queue = closing(new Queue<string>(name, { connection }))
  return {
    name,
    locks: closing(DlockPromise.make({ url, prefix: name, ttl: longTtl })),
    add: (message: string, attempts = 1) => queue.add("job", message, { attempts }),
    delayed: () => queue.getDelayedCount(),
    untilCompleted: (count: number) => until(async () => await queue.getCompletedCount() === count)
  }
}

type Ship = (order: string, signal: AbortSignal) => Promise<void>

type Recipe = (layer: Layer.Layer<Dlock.Dlock, Dlock.BackendError>, ship: Ship) => {
  readonly accept: (order: string) => Promise<string>
  readonly complete: (message: string) => Promise<"done" | "busy">
  readonly close: () => Promise<void>
}

const withEffect: Recipe = (layer, ship) => {
  const runtime = ManagedRuntime.make(layer)
  return {
    accept: (order) => runtime.runPromise(accept(order, Effect.void)),
    complete: (message) =>
      runtime.runPromise(complete(message, (order) => Effect.promise((signal) => ship(order, signal)))),
    close: () => runtime.dispose()
  }
}

const withPromises: Recipe = (layer, ship) => {
  const locks = DlockPromise.make(layer)
  const enqueue = vi.fn(async (_: object) => {})
  const { onJob, onRequest } = orders(locks, { reserve: async () => {}, enqueue, ship })
  return {
    accept: (order) => onRequest(order).then(() => JSON.stringify(enqueue.mock.lastCall?.[0])),
    complete: (message) => onJob(JSON.parse(message) as Parameters<typeof onJob>[0]),
    close: () => locks.close()
  }
}

describe.each([["Effect", withEffect], ["promises", withPromises]] as const)("the hand-over for %s", (_, recipe) => {
  const makeShop = () => {
    const queue = makeQueue()
    const ship = vi.fn<Ship>(async () => {})
    const outcomes: Array<string> = []
    const startApp = () => recipe(Dlock.layerRedis({ url, prefix: queue.name, ttl: longTtl }), ship)
    const startWorker = () => {
      const app = startApp()
      const worker = new Worker<string>(queue.name, async (job, token) => {
        const outcome = await app.complete(job.data)
        outcomes.push(outcome)
        if (outcome === "done") return
        await job.moveToDelayed(Date.now() + 1000, token)
        throw new DelayedError()
      }, { connection })
      worker.on("failed", (_, error) => outcomes.push(error.name))
      return closing({ close: () => worker.close().then(app.close) })
    }
    return { ...queue, api: closing(startApp()), outcomes, ship, startWorker }
  }

  it("A job whose step throws is retried under the lock, although its ticket is used", async () => {
    const { add, api, locks, outcomes, ship, startWorker, untilCompleted } = makeShop()
    ship.mockRejectedValueOnce(new RangeError("down"))
    ship.mockImplementation(async () => assert.strictEqual((await locks.inspect("order:1")).used, 1))
    await add(await api.accept("1"), 2)
    startWorker()
    await untilCompleted(1)
    assert.deepStrictEqual(outcomes, ["RangeError", "done"])
    assert.strictEqual(ship.mock.calls.length, 2)
    assert.strictEqual((await locks.inspect("order:1")).used, 0)
  })

  it("A backlog drains with one attempt per job, although its keys are reserved for jobs further back", async () => {
    const { add, api, locks, outcomes, ship, startWorker, untilCompleted } = makeShop()
    const ids = ["1", "2", "3", "4", "5"]
    for (const id of ids) {
      await add(await api.accept(id))
      await locks.forceRelease(`order:${id}`)
    }
    for (const id of ids) await add(await api.accept(id))
    startWorker()
    await untilCompleted(10)
    assert.deepStrictEqual(outcomes.slice(0, 5), ids.map(() => "busy"))
    assert.sameMembers(ship.mock.calls.map(([id]) => id), [...ids, ...ids])
  })

  it("A lost lock stops the step, and fails the attempt with `LockLostError`", async () => {
    const { add, api, locks, outcomes, ship, startWorker, untilCompleted } = makeShop()
    ship.mockImplementationOnce((_, signal) => once(signal, "abort").then(() => signal.throwIfAborted()))
    await add(await api.accept("1"), 2)
    startWorker()
    await until(() => ship.mock.calls.length === 1)
    await locks.forceRelease("order:1")
    await untilCompleted(1)
    assert.isTrue(ship.mock.calls[0]?.[1].aborted)
    assert.deepStrictEqual(outcomes, ["LockLostError", "done"])
  })

  it("A shutdown finishes the running job, and leaves the next ticket to another worker", async () => {
    const { add, api, locks, outcomes, ship, startWorker, untilCompleted } = makeShop()
    const gate = makeGate()
    ship.mockImplementationOnce(async () => void await gate.opened)
    for (const id of ["1", "2"]) await add(await api.accept(id))
    const worker = startWorker()
    await until(() => ship.mock.calls.length === 1)
    const closed = worker.close()
    gate.open()
    await closed
    assert.strictEqual((await locks.inspect("order:1")).used, 0)
    assert.strictEqual((await locks.inspect("order:2")).used, 1)
    startWorker()
    await untilCompleted(2)
    assert.deepStrictEqual(outcomes, ["done", "done"])
  })
})

it.effect("The hand-over for Effect stops a step that hangs, with a ticket and in a retry", () =>
  Effect.gen(function*() {
    const message = yield* accept("1", Effect.void)
    for (let attempt = 0; attempt < 2; attempt++) {
      const job = yield* Effect.forkChild(Effect.flip(complete(message, () => Effect.never)))
      yield* TestClock.adjust("11 minutes")
      assert.propertyVal(yield* Fiber.join(job), "reason", "MaxHold")
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))

it("The hand-over for promises stops a step that hangs, with a ticket and in a retry", async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const app = closing(withPromises(Dlock.layerMemory, async (_, signal) => void await once(signal, "abort")))
  const message = await app.accept("1")
  for (let attempt = 0; attempt < 2; attempt++) {
    await Promise.all([
      expect(app.complete(message)).rejects.toMatchObject({ reason: "MaxHold" }),
      vi.advanceTimersByTimeAsync(11 * 60_000)
    ])
  }
})

it("The hand-over for promises keeps the error of a step that throws after its lock was lost", async () => {
  const { locks, name } = makeQueue()
  const logged = spyOnErrors()
  const app = closing(withPromises(Dlock.layerRedis({ url, prefix: name }), async (_, signal) => {
    await Promise.all([once(signal, "abort"), locks.forceRelease("order:1")])
    throw new RangeError("down")
  }))
  await expect(app.complete(await app.accept("1"))).rejects.toThrow(RangeError)
  expect(logged).toContainEqual([expect.any(DlockPromise.LockLostError)])
})

it("A good ticket outlasts a grace, and is refused once it was adopted", async () => {
  const server = await startRedis()
  onTestFinished(() => server.stop())
  const api = closing(DlockPromise.make({ url: server.url }))
  const ticket = await (await api.acquire("order", { ttl: "1 minute" })).handOver()
  const worker = closing(DlockPromise.make({ url: server.url, ttl: 2_000, graceAfterRestart: 2_000 }))
  await (await worker.adopt(ticket)).release()
  await expect(worker.adopt(ticket)).rejects.toThrow(/is no longer valid: it was adopted before/)
})

describe("the leader for promises", () => {
  const makeFleet = () => {
    const queue = makeQueue()
    const errors = spyOnErrors()
    const handle = vi.fn(async (_replica: string) => {})
    const makeWorker = vi.fn((replica: string) =>
      new Worker<string>(queue.name, () => handle(replica), { connection, autorun: false })
    )
    const start = (replica: string) => {
      const locks = closing(DlockPromise.make({ url, prefix: queue.name, ttl: longTtl }))
      const leader = lead(locks, "leader", () => makeWorker(replica))
      onTestFinished(leader.stop)
      return leader
    }
    const untilStandby = () => until(async () => (await queue.locks.inspect("leader")).waiting === 1)
    const startTwo = async () => {
      const leader = start("a")
      await until(() => makeWorker.mock.calls.length === 1)
      start("b")
      await untilStandby()
      return leader
    }
    return { ...queue, errors, handle, makeWorker, start, startTwo, untilStandby }
  }

  it("One replica works through a backlog, and retries a job that throws", async () => {
    const { add, handle, makeWorker, startTwo, untilCompleted } = makeFleet()
    handle.mockRejectedValueOnce(new Error("down"))
    for (let i = 0; i < 10; i++) await add("", 2)
    await startTwo()
    await untilCompleted(10)
    assert.deepStrictEqual(makeWorker.mock.calls, [["a"]])
  })

  it("A consumer that fails is reported and closed, and the replica leads again", async () => {
    const { add, errors, makeWorker, start, untilCompleted } = makeFleet()
    const [broken, error] = [makeWorker("a"), new Error("down")]
    vi.spyOn(broken, "run").mockRejectedValue(error)
    const close = vi.spyOn(broken, "close")
    makeWorker.mockReturnValueOnce(broken)
    await add("")
    start("a")
    await untilCompleted(1)
    expect(close).toHaveBeenCalledOnce()
    expect(errors.map(String)).toEqual([expect.stringMatching(/A singleton failed.*"leader".*Error: down/)])
  })

  it("A consumer that stops by itself and then fails to close is reported twice, and replaced", async () => {
    const { add, errors, makeWorker, start, untilCompleted } = makeFleet()
    const broken = closing(makeWorker("a"))
    vi.spyOn(broken, "run").mockResolvedValue()
    vi.spyOn(broken, "close").mockRejectedValueOnce(new Error("stuck"))
    makeWorker.mockReturnValueOnce(broken)
    await add("")
    start("a")
    await untilCompleted(1)
    expect(errors.map(String)).toEqual([
      expect.stringMatching(/did not close.*Error: stuck/),
      expect.stringMatching(/A singleton failed.*Error: The consumer has stopped by itself/)
    ])
  })

  it("A shutdown gives up on a consumer that does not close, reports it, and lets another replica lead", async () => {
    const { add, errors, handle, locks, makeWorker, start, untilCompleted } = makeFleet()
    const gate = makeGate()
    handle.mockImplementationOnce(async () => void await gate.opened)
    const leader = lead(locks, "leader", () => makeWorker("a"), 100)
    await add("")
    await until(() => handle.mock.calls.length === 1)
    await leader.stop()
    assert.strictEqual((await locks.inspect("leader")).used, 0)
    expect(errors).toEqual([[
      expect.stringContaining("did not close"),
      new Error("Still busy after 100 ms")
    ]])
    start("b")
    await add("")
    gate.open()
    await untilCompleted(2)
    assert.deepStrictEqual(handle.mock.calls.flat(), ["a", "b"])
  })

  it("A leader that loses its lock stops consuming, and queues again", async () => {
    const { add, handle, locks, makeWorker, startTwo, untilCompleted, untilStandby } = makeFleet()
    await startTwo()
    await locks.forceRelease("leader")
    await until(() => makeWorker.mock.calls.length === 2)
    await untilStandby()
    for (let i = 0; i < 4; i++) await add("")
    await untilCompleted(4)
    assert.deepStrictEqual(handle.mock.calls.flat(), ["b", "b", "b", "b"])
  })

  it("A shutdown keeps the lock until the running job has ended, and logs nothing", async () => {
    const { add, errors, handle, locks, startTwo, untilCompleted } = makeFleet()
    const gate = makeGate()
    handle.mockImplementationOnce(async () => void await gate.opened)
    const leader = await startTwo()
    await add("")
    await until(() => handle.mock.calls.length === 1)
    const stopped = leader.stop()
    await add("")
    const { waiting } = await locks.inspect("leader")
    gate.open()
    await stopped
    await untilCompleted(2)
    assert.strictEqual(waiting, 1)
    assert.deepStrictEqual(handle.mock.calls.flat(), ["a", "b"])
    assert.deepStrictEqual(errors, [])
  })
})

describe("the leader for Effect", () => {
  /** Two replicas, of which the first leads. Their locks are in memory, so that the test moves their time. */
  const startFleet = (handle: () => Promise<void>) =>
    Effect.gen(function*() {
      const queue = makeQueue()
      const workers: Array<Worker<string>> = []
      const log: Array<string> = []
      const makeConsumer = Effect.sync(() => {
        const worker = new Worker<string>(queue.name, handle, { connection, autorun: false })
        workers.push(worker)
        return { run: Effect.promise(() => worker.run()), close: Effect.promise(() => worker.close()) }
      })
      const start = Layer.launch(layerConsumer("leader", makeConsumer)).pipe(
        TestEdition.loggedTo(({ cause, message }) => void log.push(`${String(message)} ${cause}`)),
        Effect.forkScoped
      )
      const leader = yield* start
      yield* Effect.promise(() => until(() => workers.length === 1))
      yield* start
      return { ...queue, leader, log, workers }
    })

  it.effect("A consumer that hangs at its start is reported, and gives up the lock", () =>
    Effect.gen(function*() {
      const log: Array<string> = []
      yield* Layer.build(layerConsumer("leader", Effect.never)).pipe(
        TestEdition.loggedTo(({ cause, message }) => void log.push(`${String(message)} ${cause}`))
      )
      yield* TestClock.adjust("32 seconds")
      assert.strictEqual((yield* Dlock.inspect("leader")).used, 0)
      assert.include(log.join(), "TimeoutError")
    }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

  it.effect("A consumer that stops by itself is reported, and another replica takes the backlog", () =>
    Effect.gen(function*() {
      const { add, log, untilCompleted, workers } = yield* startFleet(async () => {})
      yield* Effect.promise(() => add("").then(() => untilCompleted(1)))
      yield* Effect.promise(() => workers[0]!.close())
      yield* Effect.promise(() => Promise.all([add(""), add(""), untilCompleted(3)]))
      assert.include(log.join(), "The consumer has stopped by itself")
    }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

  it.effect("A shutdown keeps the lock for a job that hangs, and gives up with an error after 30 seconds", () =>
    Effect.gen(function*() {
      const gate = makeGate()
      const handle = vi.fn(async () => {}).mockImplementationOnce(async () => void await gate.opened)
      const { add, leader, log, untilCompleted, workers } = yield* startFleet(handle)
      yield* Effect.promise(() => add("").then(() => until(() => handle.mock.calls.length === 1)))
      const stopping = yield* Effect.forkChild(Fiber.interrupt(leader), { startImmediately: true })
      yield* TestClock.adjust("29 seconds")
      assert.lengthOf(workers, 1)
      yield* TestClock.adjust("10 seconds")
      yield* Fiber.join(stopping)
      yield* Effect.promise(() => add("").then(() => untilCompleted(1)))
      assert.include(log.join(), "did not close")
      gate.open()
      yield* Effect.promise(() => workers[0]!.close())
    }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))
})

const delay = async (job: Job<string>, token: string | undefined): Promise<never> => {
  await job.moveToDelayed(Date.now() + 1000, token)
  throw new DelayedError()
}

describe("the permits of tenants in a worker", () => {
  /** The worker has four slots. A big tenant queues six jobs that last until `open`, and then a small tenant one. */
  const begin = async (form: "withPermits" | "withPermitsIfAvailable") => {
    const [queue, gate, started] = [makeQueue(), makeGate(), new Array<string>()]
    const { add, locks, name } = queue
    for (const tenant of [...Array<string>(6).fill("big"), "small"]) await add(tenant)
    const ofAll = locks.semaphore("all", { permits: 4 })
    const process = async (job: Job<string>, token?: string) => {
      const work = () => (started.push(job.data), job.data === "big" ? gate.opened : undefined)
      const ran: unknown = await locks.semaphore(job.data, { permits: 2 })[form](
        1,
        ({ signal }) => ofAll.withPermits(1, work, { signal, abortJob: true })
      )
      if (Object(ran).acquired === false) await delay(job, token)
    }
    closing(new Worker(name, process, { connection, concurrency: 4 }))
    return { ...queue, open: gate.open, started }
  }

  it("Jobs that wait for their tenant's permit fill the worker", async () => {
    const { locks, open, started, untilCompleted } = await begin("withPermits")
    await until(async () => started.length === 2 && (await locks.inspect("big", "semaphore")).waiting === 2)
    assert.deepStrictEqual(started, ["big", "big"])
    open()
    await untilCompleted(7)
  })

  it("If they are delayed instead, another tenant passes them", async () => {
    const { open, started, untilCompleted } = await begin("withPermitsIfAvailable")
    await untilCompleted(1)
    assert.sameMembers(started, ["big", "big", "small"])
    open()
    await untilCompleted(7)
  })
})

it("A worker that cancels its waiting calls closes while their key is still held, and loses no job", async () => {
  const { add, delayed, locks, name } = makeQueue()
  await using _held = await locks.acquire("report")
  const [stopping, run] = [new AbortController(), vi.fn()]
  const { signal } = stopping
  const process = (job: Job<string>, token?: string) =>
    locks.withLock("report", run, { signal }).catch((error) =>
      error === signal.reason ? delay(job, token) : Promise.reject(error)
    )
  const worker = new Worker(name, process, { connection, concurrency: 3 })
  for (const message of ["a", "b", "c"]) await add(message)
  await until(async () => (await locks.inspect("report")).waiting === 3)
  const closed = worker.close()
  stopping.abort()
  await closed
  assert.deepStrictEqual([run.mock.calls, await delayed()], [[], 3])
})

it("The shutdown in setup.md stops a worker's long job, which is requeued and finished by another worker", async () => {
  const { add, delayed, name, untilCompleted } = makeQueue()
  const listing = listingsOf("docs/setup.md").find((code) => code.includes("process.exit"))!
    .replace("redis://localhost:6379", url)
    .replace("15_000", "50")
    .replace(/\/\/ Stop your .*/, "await worker.close()")
  const leaving = spawnWorker(writeProgram(`${listing}
import { setTimeout as sleep } from "node:timers/promises"
import { DelayedError, Worker } from "../../../system/clients/packages/bullmq.js"

const worker = new Worker("${name}", async (job, token) => {
  try {
    await locks.withLock("${name}", ({ signal }) => {
      process.send("started")
      return sleep(120_000, undefined, { signal })
    }, workerOptions)
  } catch (error) {
    if (!workerOptions.signal.aborted) throw error
    await job.moveToDelayed(Date.now() + 1000, token)
    throw new DelayedError()
  }
}, { connection: { url: "${url}" } })`))
  onTestFinished(async () => void await leaving.kill())
  await add("import")
  await leaving.next((message) => message === "started", 90_000)
  assert.deepStrictEqual(await leaving.kill("SIGTERM"), { code: 0, signal: null })
  assert.strictEqual(await delayed(), 1)

  const locks = closing(DlockPromise.make({ url }))
  assert.strictEqual((await locks.inspect(name)).used, 0)
  const finish = vi.fn(async (_message: string) => {})
  closing(new Worker<string>(name, (job) => locks.withLock(name, () => finish(job.data)), { connection }))
  await untilCompleted(1)
  assert.deepStrictEqual(finish.mock.calls, [["import"]])
})
