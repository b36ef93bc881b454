import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { AsyncLocalStorage } from "node:async_hooks"
import { getEventListeners } from "node:events"
import { setImmediate, setTimeout } from "node:timers/promises"
import { isHeld, manualJob, rejectionOf, test, untilAborted } from "./support.js"

describe("locks for promises", () => {
  test("Jobs take turns, return their values, and get growing fencing tokens", async ({ a, b, key }) => {
    const log: Array<string> = []
    const tokens: Array<number> = []
    const results = await Promise.all([a, b, a, b].map((locks, i) =>
      locks.withLock(key, async ({ fencingToken }) => {
        tokens.push(fencingToken)
        log.push("in")
        await setTimeout(2)
        log.push("out")
        return i
      })
    ))
    assert.deepStrictEqual(results, [0, 1, 2, 3])
    assert.strictEqual(log.join(" "), "in out in out in out in out")
    assert.deepStrictEqual(tokens, [...new Set(tokens)].sort((x, y) => x - y))
  })

  test("Whatever a job throws reaches the caller unchanged, and the lock is released", async ({ a, b, key }) => {
    const own = new DlockPromise.LockAcquisitionError({ key, reason: "Held", waited: Duration.zero })
    for (const thrown of [new RangeError("no"), Object.freeze({ code: 1 }), "text", undefined, own]) {
      const throws = () => {
        throw thrown
      }
      for (const job of [throws, () => Promise.reject(thrown)]) {
        assert.strictEqual(await rejectionOf(a.withLock(key, job)), thrown)
        assert.strictEqual(await rejectionOf(a.withLockIfAvailable(key, job)), thrown)
        assert.strictEqual(await rejectionOf(a.singleton(key, job)), thrown)
      }
    }
    assert.isFalse(await isHeld(b, key))
  })

  test("A cancelled call leaves the queue, and rejects with the reason of its signal", async (setup) => {
    const { a, b, key, waiting } = setup
    const holder = manualJob()
    const held = a.withLock(key, holder.run)
    await holder.started
    const request = new AbortController()
    const calls = Array.from(
      { length: 20 },
      () => rejectionOf(b.withLock(key, () => assert.fail("ran"), { signal: request.signal }))
    )
    await waiting(20)
    assert.lengthOf(getEventListeners(request.signal, "abort"), 1)
    request.abort("reloaded")
    assert.deepStrictEqual(await Promise.all(calls), calls.map(() => "reloaded"))
    assert.lengthOf(getEventListeners(request.signal, "abort"), 0)
    await waiting(0)
    holder.resolve()
    await held
    assert.strictEqual(await rejectionOf(b.withLock(key, () => 1, { signal: request.signal })), "reloaded")
  })

  test("A signal still cancels a call after another call with that signal has ended", async (setup) => {
    const { a, b, key, waiting } = setup
    const controller = new AbortController()
    const { signal } = controller
    const held = await b.acquire(key)
    const cancelled = rejectionOf(a.withLock(key, () => {}, { signal }))
    await waiting(1)
    await a.withLock(`${key}:other`, () => {}, { signal })
    controller.abort("enough")
    await held.release()
    assert.strictEqual(await cancelled, "enough")
  })

  test("A promise in place of a job is refused, and so is `null` as a signal", async ({ a, key }) => {
    assert.match(String(await rejectionOf(a.withLock(key, Promise.resolve() as never))), /the job of `withLock`/)
    assert.match(String(await rejectionOf(a.withLock(key, () => {}, { signal: null as never }))), /option `signal`/)
  })

  test("A semaphore that JavaScript makes without options has one permit", async ({ a, b, key }) => {
    const second = () => b.semaphore(key, undefined as never).withPermitsIfAvailable(1, () => {})
    assert.deepStrictEqual(await a.semaphore(key, undefined as never).withPermits(1, second), { acquired: false })
  })

  test("Cancelling neither aborts a job that has started nor releases its lock", async ({ a, b, key }) => {
    const [request, job] = [new AbortController(), manualJob<string>()]
    const call = a.withLock(key, job.run, { signal: request.signal })
    const signal = await job.started
    request.abort()
    assert.isTrue(await isHeld(b, key))
    assert.isFalse(signal.aborted)
    job.resolve("charged")
    assert.strictEqual(await call, "charged")
  })

  test("At whatever step a call is cancelled, it either runs to its end or not at all", async ({ a, b, key }) => {
    const outcomes = new Set<unknown>()
    for (let steps = 0; !outcomes.has("done"); steps++) {
      const request = new AbortController()
      let hasRun = false
      const job = async () => {
        hasRun = true
        await setTimeout(1)
        return "done"
      }
      const call = a.withLock(key, job, { signal: request.signal }).catch((reason: unknown) => reason)
      for (let step = 0; step < steps; step++) await (step < 30 ? undefined : setImmediate())
      request.abort("cancelled")
      const outcome = await call
      assert.strictEqual(outcome, hasRun ? "done" : "cancelled")
      outcomes.add(outcome)
      await b.withLock(key, () => {})
    }
    assert.isTrue(outcomes.has("cancelled"))
  })

  test("A call that is cancelled as its lock is granted does not start its job", async ({ key, operator }) => {
    const request = new AbortController()
    const cancel = Effect.sync(() => request.abort("cancelled"))
    // The interruption cannot arrive before the body is called.
    const withLock: Dlock.Service["withLock"] = (body, key) =>
      Effect.uninterruptible(Effect.andThen(cancel, operator.withLock(body, key)))
    await using locks = DlockPromise.make(Layer.succeed(Dlock.Dlock, { ...operator, withLock }))
    let hasRun = false
    const call = locks.withLock(key, () => hasRun = true, { signal: request.signal })
    assert.deepStrictEqual([await rejectionOf(call), hasRun], ["cancelled", false])
  })

  test("A singleton that cancels itself in its first step is told to stop, and is awaited", async ({ a, b, key }) => {
    await a.withLock(key, () => {})
    const stop = new AbortController()
    let wasHeld = false
    const call = a.singleton(key, async ({ signal }) => {
      stop.abort("enough")
      await untilAborted(signal)
      wasHeld = await isHeld(b, key)
    }, { signal: stop.signal })
    assert.deepStrictEqual([await rejectionOf(call), wasHeld], ["enough", true])
  })

  test("A job never starts before its call has returned", async ({ a, key }) => {
    await a.withLock(key, () => {})
    let hasReturned = false
    const call = a.withLock(key, () => hasReturned)
    hasReturned = true
    assert.isTrue(await call)
  })

  test("A lost lock aborts the job's signal, and the call rejects once the job has settled", async (setup) => {
    const { a, key, operator } = setup
    const job = manualJob()
    let hasRejected = false
    const call = rejectionOf(a.withLock(key, job.run)).finally(() => hasRejected = true)
    const signal = await job.started
    await Effect.runPromise(operator.forceRelease(key))
    await untilAborted(signal)
    assert.instanceOf(signal.reason, DlockPromise.LockLostError)
    await a.health()
    assert.isFalse(hasRejected)
    job.resolve()
    assert.instanceOf(await call, DlockPromise.LockLostError)
  })

  test("A holder that is asked to release keeps its lock until the job has settled", async (setup) => {
    const { a, b, key, operator } = setup
    const job = manualJob()
    const call = rejectionOf(a.withLock(key, job.run))
    const signal = await job.started
    await Effect.runPromise(operator.askRelease(key))
    await untilAborted(signal)
    assert.isTrue(await isHeld(b, key))
    job.reject(signal.reason)
    assert.instanceOf(await call, DlockPromise.LockLostError)
    await b.withLock(key, () => {})
  })

  test("A call on a key that the job around it holds rejects with Reentrant, or in a leader with a TypeError", async ({ a, key }) => {
    const [permits, prices] = [a.semaphore(key, { permits: 2 }), a.readWriteLock(key)]
    const leader = (job: () => Promise<unknown>) => a.singleton(key, job)
    const forms: Array<typeof leader> = [
      (job) => a.withLock(key, job),
      leader,
      (job) => permits.withPermits(2, job),
      (job) => prices.withWrite(job)
    ]
    for (const form of forms) {
      const nested = () => form(() => assert.fail("ran"))
      const ways = [nested, () => setTimeout(1).then(nested), () => a.withLock(`${key}-between`, nested)]
      for (const way of [...ways, () => a.fanout(key, nested)]) {
        const error = await rejectionOf(form(way))
        if (form === leader) assert.match(String(error), /^TypeError.*tried to lock its own key/)
        else {
          assert(error instanceof DlockPromise.LockAcquisitionError)
          assert.strictEqual(error.reason, "Reentrant")
        }
      }
    }
    const error = await rejectionOf(a.withMulti([key, `${key}-2`], () => a.withMulti([key], () => {})))
    assert(error instanceof DlockPromise.MultiLockError)
    assert.strictEqual(error.failed[0].reason, "Reentrant")
  })

  test("Code that a finished job has left behind is outside its lock, and so is another request", async (setup) => {
    const { a, key, waiting } = setup
    const [trigger, holder] = [manualJob(), manualJob()]
    const { later } = await a.withLock(key, (context) => ({
      later: trigger.run(context).then(() => a.withLock(key, () => "later"))
    }))
    const held = a.withLock(key, holder.run)
    await holder.started
    trigger.resolve()
    const other = a.withLock(key, () => "other")
    await waiting(2)
    holder.resolve()
    assert.deepStrictEqual(await Promise.all([held, later, other]), [undefined, "later", "other"])
  })

  test("A call that a job does not await survives the end of that job", async ({ a, key }) => {
    const inner = manualJob<number>()
    const { call } = await a.withLock(key, async () => {
      const call = a.withLock(`${key}-2`, inner.run)
      await inner.started
      return { call }
    })
    inner.resolve(1)
    assert.strictEqual(await call, 1)
  })

  test("A job runs with the AsyncLocalStorage of its own caller", async ({ a, key }) => {
    const requests = new AsyncLocalStorage<number>()
    const ids = [1, 2, 3, 4]
    const seen = ids.map((id) => requests.run(id, () => a.withLock(key, () => requests.getStore())))
    assert.deepStrictEqual(await Promise.all(seen), ids)
  })

  test("The other kinds of lock exclude as they do for effects", async ({ a, b, key, waiting }) => {
    const job = manualJob()
    const tokens = await a.withMulti([`${key}-2`, key], async ({ fencingTokens }) => {
      assert.isTrue(await isHeld(b, key))
      return fencingTokens
    })
    assert.sameMembers([...tokens.keys()], [key, `${key}-2`])

    const [permitsA, permitsB] = [a.semaphore(key, { permits: 3 }), b.semaphore(key, { permits: 3, wait: "1 hour" })]
    const taken = permitsA.withPermits(2, job.run)
    await job.started
    assert.deepStrictEqual(await permitsB.withPermitsIfAvailable(1, () => 7), { acquired: true, value: 7 })
    assert.deepStrictEqual(await permitsB.withPermitsIfAvailable(2, () => 7), { acquired: false })
    assert.deepInclude(await rejectionOf(permitsB.withPermits(2, () => 7, { wait: 20 })), { reason: "Timeout" })

    const reader = manualJob()
    const read = a.readWriteLock(key).withRead(reader.run)
    await reader.started
    assert.strictEqual(await b.readWriteLock(key).withRead(() => "read"), "read")
    const written = b.readWriteLock(key).withWrite(() => "written")
    await waiting(1, "readWriteLock")
    job.resolve()
    reader.resolve()
    assert.deepStrictEqual(await Promise.all([taken, read, written]), [undefined, undefined, "written"])
  })

  test("A singleton runs again after a loss, and its signal stops it", async ({ a, b, key, operator }) => {
    const [stop, runs] = [new AbortController(), [manualJob(), manualJob()] as const]
    let count = 0
    const call = rejectionOf(a.singleton(key, (context) => runs[count++]?.run(context), { signal: stop.signal }))
    const first = await runs[0].started
    await Effect.runPromise(operator.forceRelease(key))
    await untilAborted(first)
    await a.health()
    assert.strictEqual(count, 1)
    runs[0].resolve()
    const second = await runs[1].started
    stop.abort("shutdown")
    await untilAborted(second)
    assert.strictEqual(second.reason, "shutdown")
    assert.isTrue(await isHeld(b, key))
    runs[1].resolve()
    assert.strictEqual(await call, "shutdown")
    assert.isFalse(await isHeld(b, key))
  })

  test("An invalid argument rejects with an error that names it and the line of the call", async ({ a, key }) => {
    const mistakes = [
      [a.withLock(key, Promise.resolve() as never), /job of `withLock` must be a function/],
      [a.fanout(key, undefined as never), /job of `fanout` must be a function/],
      [a.withLock(key, () => {}, { signal: new AbortController() as never }), /`signal` must be an AbortSignal/],
      [a.withLock(key, () => {}, { wait: "soon" as never }), /`wait` must be/],
      [a.semaphore(key, { permits: 0 }).withPermits(1, () => {}), /`permits` must be/],
      [a.withLock("", () => {}), /cannot be a lock key.*\n +at Dlock.withLock .*locks.test.ts/]
    ] as const
    const errors = await Promise.all(mistakes.map(([call]) => rejectionOf(call)))
    mistakes.forEach(([, expected], i) => assert.match((errors[i] as Error).stack ?? "", expected))
  })

  it.live("An exception that the loss of the lock hides is logged, unless it only reports the abort", () =>
    Effect.gen(function*() {
      const dlock = yield* Dlock.Dlock
      const lines: Array<string> = []
      const logger = TestEdition.layerLogger((message) => void lines.push(String(message)))
      const locks = DlockPromise.make(Layer.merge(Layer.succeed(Dlock.Dlock, dlock), logger))
      const cleanUp = () => Promise.reject(new Error("rollback failed"))
      for (const end of [(signal: AbortSignal) => setTimeout(1, undefined, { signal }), cleanUp]) {
        const call = locks.withLock("k", async ({ signal }) => {
          await Effect.runPromise(dlock.forceRelease("k"))
          await untilAborted(signal)
          await end(signal)
        })
        assert.instanceOf(yield* Effect.promise(() => rejectionOf(call)), DlockPromise.LockLostError)
      }
      assert.lengthOf(lines, 1)
      assert.include(lines[0], "rollback failed")
    }).pipe(Effect.provide(Dlock.layerMemory)))
})
