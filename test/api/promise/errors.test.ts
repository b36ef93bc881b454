/** What promise callers get from shared jobs and from the library, and that they can act on it. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { EventEmitter } from "node:events"
import { inspect } from "node:util"
import { runInNewContext } from "node:vm"
import type { Setup } from "./support.js"
import { manualJob, rejectionOf, test, untilAborted } from "./support.js"

/** What the callers in the same and in another process get, if the job of a third one throws. */
const othersGet = async ({ a, b, following, key }: Setup, thrown: unknown): Promise<ReadonlyArray<unknown>> => {
  const job = manualJob()
  const first = rejectionOf(a.fanout(key, job.run))
  await job.started
  const others = [a, b].map((locks) => rejectionOf(locks.fanout(key, () => {})))
  await following(1)
  job.reject(thrown)
  assert.strictEqual(await first, thrown)
  return Promise.all(others)
}

describe("what the callers of a shared job get", () => {
  test("Each has its own copy of the result, also from the cache", async ({ a, key }) => {
    const accept = (cached: { prices: Array<number> }) => cached.prices.pop() === 100
    const halve = async () => {
      const { prices } = await a.fanout(key, () => ({ prices: [100] }), { keep: "1 hour", accept })
      return prices[0]! /= 2
    }
    for (const _ of ["cold", "cached"]) assert.deepStrictEqual(await Promise.all([halve(), halve()]), [50, 50])
  })

  test("Inherited fields and those of causes arrive, and nested objects stay behind", async (setup) => {
    class NotFound extends Error {
      get code() {
        return "E404"
      }
      get broken() {
        return assert.fail()
      }
    }
    Object.assign(NotFound.prototype, { status: 404, expose: true })
    const request = { authorization: "s3cret" }
    const cause = Object.assign(new Error("connect", { cause: { errno: -111, request } }), {
      code: "ECONNREFUSED",
      request
    })
    for (const error of await othersGet(setup, new NotFound("no such product", { cause }))) {
      assert.instanceOf(error, Error)
      assert.nestedInclude(error, { status: 404, expose: true, code: "E404", message: "no such product" })
      assert.nestedInclude(error, {
        "cause.code": "ECONNREFUSED",
        "cause.message": "connect",
        "cause.cause.errno": -111
      })
      assert.notInclude(inspect(error, { depth: 10 }), "s3cret")
    }
  })

  test("A thrown value that is no error arrives as it is", async (setup) => {
    const values = ["no", { nested: { n: 1 } }, { name: 1, message: "no" }, { name: "no", message: 1 }]
    for (const thrown of values) assert.deepStrictEqual(await othersGet(setup, thrown), [thrown, thrown])
  })

  test("A thrown value that is neither an error nor JSON is refused, with the reason", async (setup) => {
    for (const thrown of [new Response(), new EventEmitter(), { status: 502, error: new Error("bad gateway") }]) {
      for (const error of await othersGet(setup, thrown)) assert.match(String(error), /FanoutError.*is not JSON/)
    }
  })

  test("A copy has the fields that are `null`, but no constants of its class, and no stack of the job", async (setup) => {
    const thrown = Object.assign(new DOMException("late", "TimeoutError"), { detail: null })
    Object.defineProperty(thrown, "stack", { value: "s3cret", enumerable: true })
    for (const error of await othersGet(setup, thrown)) {
      assert.deepStrictEqual({ ...Object(error) }, { name: "TimeoutError", code: 23, detail: null })
      assert.notProperty(error, "cause")
      assert.notInclude(inspect(error), "s3cret")
    }
  })

  test("A cause that is no error does not become one", async (setup) => {
    const cause = { errno: -111, cause: null }
    for (const error of await othersGet(setup, new Error("failed", { cause }))) {
      assert.deepPropertyVal(error, "cause", cause)
    }
  })

  test("A cause with a long field keeps its other fields and its own cause", async (setup) => {
    const fields = { body: "\"x\"".repeat(9_000), code: "E502", status: 502 }
    const cause = Object.assign(new RangeError("bad gateway", { cause: new Error("reset") }), fields)
    for (const error of await othersGet(setup, new Error("failed", { cause }))) {
      const { cause } = Object(error)
      assert.instanceOf(cause, Error)
      assert.nestedInclude(cause, { name: "RangeError", message: "bad gateway", code: "E502", status: 502 })
      assert.nestedPropertyVal(cause, "cause.message", "reset")
      assert.match(Object(cause).body, /^["x]{2000,4000}\.{3}$/)
    }
  })

  test("A cause that is an array stays one, without its nested objects", async (setup) => {
    const cause = ["a", { authorization: "s3cret" }, new Error("inner"), "b"]
    for (const error of await othersGet(setup, new Error("failed", { cause }))) {
      assert.deepPropertyVal(error, "cause", ["a", null, { name: "Error", message: "inner" }, "b"])
    }
  })

  test("A refusal keeps what the job has added to its message", async (setup) => {
    const { a, b, key } = setup
    const refusal = await a.withLock(key, () => rejectionOf(b.withLock(key, () => {}, { wait: 0 })))
    Object(refusal).message += " (order 7)"
    for (const error of await othersGet(setup, refusal)) assert.match(String(error), /is held.* \(order 7\)$/)
  })

  test("An error whose message is no string still arrives as an error", async (setup) => {
    for (const error of await othersGet(setup, Object.assign(new Error(), { message: 404 }))) {
      assert.strictEqual(String(error), "Error: 404")
    }
  })

  it("Each has its own `BackendError`", async () => {
    await using locks = DlockPromise.make({ url: `unix:///${randomUUID()}`, commandTimeout: 100 })
    const errors = await Promise.all([1, 2].map((n) => rejectionOf(locks.fanout("k", () => n))))
    for (const error of errors) assert.instanceOf(error, DlockPromise.BackendError)
    assert.notStrictEqual(errors[0], errors[1])
  })

  test("A refusal of a lock keeps its class", async (setup) => {
    const { a, b, key } = setup
    const refusal = await a.withLock(key, () => rejectionOf(b.withLock(key, () => {}, { wait: 0 })))
    for (const error of await othersGet(setup, refusal)) assert.instanceOf(error, DlockPromise.LockAcquisitionError)
  })

  test("An error of another realm arrives, and so does one with a cycle or a huge cause", async (setup) => {
    const foreign = runInNewContext(`const error = new RangeError("far"); error.code = "FAR"; error.cause = error`)
    const huge = new RangeError("far", { cause: "x".repeat(2 ** 21) })
    for (const thrown of [foreign, Object.assign(huge, { code: "FAR" })]) {
      for (const error of await othersGet(setup, thrown)) {
        assert.instanceOf(error, Error)
        assert.include(error, { name: "RangeError", message: "far", code: "FAR" } as object)
      }
    }
  })

  test("A `FanoutError` shows the line of its call, and gives advice for promises", async ({ a, key }) => {
    const errors = await Promise.all([1, 2].map(() => rejectionOf(a.fanout(key, () => /a/))))
    assert.notStrictEqual(errors[0], errors[1])
    for (const error of errors) {
      assert(error instanceof DlockPromise.FanoutError)
      assert.include(error.stack, "errors.test.ts")
      assert.include(error.message, "Make the job return JSON")
      assert.notMatch(error.message, /schema/)
    }
  })
})

describe("the errors of locks for promises", () => {
  test("They have `retryAfterMillis`, and speak of neither fibers nor layers", async ({ a, b, key }) => {
    const [held, reentrant] = await a.withLock(
      key,
      () => Promise.all([b.withLock(key, () => {}, { wait: 0 }), a.withLock(key, () => {})].map(rejectionOf)),
      { ttl: 60_000 }
    )
    assert(held instanceof DlockPromise.LockAcquisitionError)
    assert.closeTo(held.retryAfterMillis ?? NaN, 45_000, 15_000)
    await a.close()
    for (const error of [held, reentrant, await rejectionOf(a.health())]) assert.notMatch(String(error), /fiber|layer/i)
  })

  test("A singleton that `close` stops resolves if its job returns, and never says `NotApplied`", async (setup) => {
    const { a, b, key, operator, waiting } = setup
    const [returns, throws, loses] = [manualJob<string>(), manualJob(), manualJob()]
    const done = a.singleton(key, returns.run)
    const calls = [a.singleton(`${key}-throws`, throws.run), a.singleton(`${key}-loses`, loses.run)].map(rejectionOf)
    await Promise.all([returns.started, throws.started, loses.started])
    const standby = rejectionOf(b.singleton(key, () => assert.fail("ran")))
    await waiting(1)
    await Effect.runPromise(operator.forceRelease(`${key}-loses`))
    await untilAborted(await loses.started)
    const closed = [a.close(), b.close()]
    assert.deepInclude(await standby as object, { _tag: "BackendError", outcome: "NotApplied" })
    await untilAborted(await throws.started)
    returns.resolve("done")
    throws.reject((await throws.started).reason)
    loses.resolve()
    assert.strictEqual(await done, "done")
    for (const error of await Promise.all(calls)) {
      assert.deepInclude(error as object, { _tag: "BackendError", outcome: "Unknown" })
    }
    await Promise.all(closed)
  })

  test("Inside a job, free permits are granted, and only a call that would wait is re-entrant", async ({ a, key }) => {
    const [permits, prices] = [a.semaphore(key, { permits: 3 }), a.readWriteLock(key)]
    const reasonOf = (call: Promise<unknown>) => call.catch(({ reason }) => reason)
    assert.strictEqual(await permits.withPermits(1, () => permits.withPermits(2, () => "ran")), "ran")
    assert.strictEqual(await prices.withRead(() => prices.withRead(() => "ran")), "ran")
    const third = () => reasonOf(permits.withPermits(1, () => "ran"))
    assert.strictEqual(await permits.withPermits(1, () => permits.withPermits(2, third)), "Reentrant")
    assert.strictEqual(await prices.withRead(() => reasonOf(prices.withWrite(() => "ran"))), "Reentrant")
  })

  test("A signal of a polyfill cancels, although it has no reason and is not `this` for its listeners", async (setup) => {
    const { a, b, key, waiting } = setup
    const emitter = new EventEmitter()
    const polyfill = {
      aborted: false,
      addEventListener: (name: string, listener: () => void) => emitter.on(name, listener),
      removeEventListener: (name: string, listener: () => void) => emitter.off(name, listener)
    }
    const call = () => rejectionOf(b.withLock(key, () => {}, { signal: polyfill as never }))
    await using _ = await a.acquire(key)
    const waiter = call()
    await waiting(1)
    polyfill.aborted = true
    emitter.emit("abort")
    for (const error of [await waiter, await call()]) assert.strictEqual(Object(error).name, "AbortError")
  })
})

it("The error of a handle names the function that was called", async () => {
  const locks = DlockPromise.make(
    Layer.succeed(Dlock.Dlock, await Effect.runPromise(Effect.provide(Dlock.Dlock, Dlock.layerMemory)))
  )
  const calls = {
    "acquire": () => locks.acquire("k"),
    "tryAcquire": () => locks.tryAcquire("k"),
    "acquireMulti": () => locks.acquireMulti(["k"]),
    "semaphore.acquire": () => locks.semaphore("k", { permits: 2 }).acquire(),
    "acquireRead": () => locks.readWriteLock("k").acquireRead()
  }
  for (const [operation, call] of Object.entries(calls)) {
    const error = await rejectionOf(call())
    assert.deepInclude(error, { _tag: "BackendError", operation })
    assert.match(String(error), new RegExp(`^BackendError: ${operation} failed`))
    assert.notInclude(Object(error).stack, "src/internal")
  }
  await locks.close()
})
