/** The traps that the manual warns of, each beside its remedy. Unlike test/docs/recipes, this runs on both editions. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Dlock } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import { isFree, memory, serviceOn, untilFollowers, untilWaiting } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"
import { wrapStore } from "../../support/wrapStore.js"

const start = Effect.flatten(memory.makeServer)

/** A service whose commands each take that long. */
const withLatency = (millis: () => number) =>
  Effect.gen(function*() {
    const store = yield* (yield* Memory.makeServer()).connect("slow")
    const slow = wrapStore(store, (call) => Effect.suspend(() => millis() > 0 ? Effect.delay(call, millis()) : call))
    return yield* serviceOn(slow, memory.ttlMillis)
  })

/** Runs the effect while 20 seconds pass on the test clock. */
const inTestTime = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.flatMap(Effect.forkChild(effect), (fiber) => Effect.andThen(memory.elapse(2), Fiber.join(fiber)))

describe("scopes, retries and timeouts", () => {
  it.effect("A timeout inside an uninterruptible payment stops its request, except on Effect 3", () =>
    Effect.gen(function*() {
      const { dlock } = yield* start
      const isEffect3 = "StreamTypeId" in Stream
      let isCharged = false
      const charge = Effect.andThen(Effect.sleep("5 seconds"), Effect.sync(() => isCharged = true))
      const payment = charge.pipe(Effect.timeout("1 second"), Effect.uninterruptible)
      yield* inTestTime(Effect.ignore(dlock.withLock(payment, "customer")))
      assert.strictEqual(isCharged, isEffect3)
    }))

  it.effect("A retry and a poller need one scope for each attempt", () =>
    Effect.gen(function*() {
      const { dlock } = yield* start
      type Attempt = Effect.Effect<unknown, unknown, Scope.Scope>
      const retry = (attempt: Attempt) => Effect.retry(attempt, { times: 2 })
      const poll = (attempt: Attempt) => Effect.repeat(Effect.ignore(attempt), { times: 2 })
      for (const again of [retry, poll]) {
        let runs = 0
        const attempt = Effect.flatMap(dlock.once("k"), () => Effect.fail(runs++))
        yield* Effect.ignore(Effect.scoped(again(attempt)))
        assert.strictEqual(runs, 1)
        yield* Effect.ignore(again(Effect.scoped(attempt)))
        assert.strictEqual(runs, 1 + 3)
      }
    }))

  it.effect("Detached work holds its lock only in a scope of its own", () =>
    Effect.gen(function*() {
      const { dlock } = yield* start
      const work = Effect.delay(Effect.andThen(dlock.once("k"), isFree(dlock, "k")), "1 second")
      const detached = (effect: typeof work) => Effect.flatMap(Effect.scoped(Effect.forkDetach(effect)), Fiber.join)
      assert.instanceOf(yield* Effect.catchDefect(inTestTime(detached(work)), Effect.succeed), TypeError)
      assert.isFalse(yield* inTestTime(detached(Effect.scoped(work))))
    }))

  it.effect("A scope inside the lock flushes before the release, and so does a whole stream", () =>
    Effect.gen(function*() {
      const { dlock } = yield* start
      const flushes: Array<string> = []
      const flush = Effect.map(isFree(dlock, "k"), (free) => flushes.push(free ? "late" : "locked"))
      const work = Effect.addFinalizer(() => flush)
      yield* Effect.scoped(dlock.withLock(work, "k"))
      yield* dlock.withLock(Effect.scoped(work), "k")
      yield* dlock.withLock(Stream.runForEach(Stream.grouped(Stream.make(1), 2), () => flush), "k")
      assert.deepStrictEqual(flushes, ["late", "locked", "locked"])
    }))

  for (
    const [place, awaitRelease, expected] of [["around", true, 2], ["inside", true, 1], ["around", false, 1]] as const
  ) {
    it.effect(`A slow release, a timeout ${place} the lock and \`awaitRelease: ${awaitRelease}\` charge ${expected}`, () =>
      Effect.gen(function*() {
        let [charges, latency] = [0, 0]
        const dlock = yield* withLatency(() => latency)
        const charge = Effect.sync(() => latency = ++charges === 1 ? 2_000 : 0)
        const lock = (work: Effect.Effect<unknown, unknown>) => dlock.withLock(work, "k", { awaitRelease })
        const call = place === "inside" ? lock(Effect.timeout(charge, 1_000)) : Effect.timeout(lock(charge), 1_000)
        const recover = Effect.delay(Effect.sync(() => latency = 0), 500)
        yield* inTestTime(Effect.all([Effect.retry(call, { times: 1 }), recover], { concurrency: 2 }))
        assert.strictEqual(charges, expected)
      }))
  }
})

it.effect("A waiting `withMulti` holds its earlier keys, and `wait` ends its deadlock with nested locks", () =>
  Effect.gen(function*() {
    const { dlock } = yield* start
    const inner = Effect.andThen(untilWaiting(dlock, "user", 1), dlock.withLock(Effect.void, "order"))
    const nested = yield* Effect.forkChild(dlock.withLock(inner, "user"))
    yield* runForkedFibers
    const multi = yield* Effect.forkChild(dlock.withMulti(Effect.void, ["user", "order"], { wait: "5 seconds" }))
    yield* untilWaiting(dlock, "order", 1)
    assert.strictEqual((yield* inTestTime(Effect.flip(Fiber.join(multi))))._tag, "MultiLockError")
    yield* Fiber.join(nested)
  }))

describe("shared jobs", () => {
  it.effect("Retries after a timeout join the same hung run, until `maxRun` ends it", () =>
    Effect.gen(function*() {
      let latency = 10
      const dlock = yield* withLatency(() => latency)
      const succeeds = (id: string, maxRun?: number) => {
        let runs = 0
        const job = Effect.suspend(() => ++runs === 1 ? Effect.never : Effect.void)
        return dlock.fanout(id, job, { maxRun }).pipe(
          Effect.timeout(1_000),
          Effect.retry({ times: 5 }),
          Effect.isSuccess
        )
      }
      const outcomes = yield* inTestTime(Effect.all([succeeds("unlimited"), succeeds("limited", 2_500)]))
      latency = 0
      assert.deepStrictEqual(outcomes, [false, true])
    }))

  it.effect("A read under a lock sees the last holder's write only after `forget`", () =>
    Effect.gen(function*() {
      const dlock = yield* Dlock.Dlock
      for (const forgets of [false, true]) {
        let row = "old"
        const read = dlock.fanout("row", Effect.suspend(() => Effect.as(Effect.sleep("1 second"), row)))
        yield* Effect.andThen(Effect.forkChild(read), TestClock.adjust(500))
        const write = Effect.sync(() => row = "new")
        yield* dlock.withLock(Effect.andThen(write, forgets ? Dlock.forget("row") : Effect.void), "k")
        assert.strictEqual(yield* inTestTime(dlock.withLock(read, "k")), forgets ? "new" : "old")
      }
    }).pipe(Effect.provide(Dlock.layerMemory)))

  for (const [place, expected] of [["around the call", 3], ["inside the job", 1]] as const) {
    it.effect(`One permit ${place} lets ${expected} of three jobs run at once`, () =>
      Effect.gen(function*() {
        const { dlock } = yield* start
        const permit = (yield* dlock.semaphore("api", { permits: 1 })).withPermits(1)
        let loads = 0
        const load = Effect.andThen(Effect.sync(() => loads++), Effect.never)
        const share = (id: string, job: Effect.Effect<void>) =>
          Effect.ignore(Effect.timeout(dlock.fanout(id, job, { keep: "1 hour", linger: "1 hour" }), "1 second"))
        const call = (id: string) =>
          place === "inside the job" ? share(id, Effect.orDie(permit(load))) : permit(share(id, load))
        yield* inTestTime(Effect.forEach(["a", "b", "c"], call))
        assert.strictEqual(loads, expected)
      }))
  }

  for (const [first, expected] of [["the pool", "fails"], ["Dlock", "takes over"]] as const) {
    it.effect(`If ${first} closes first, a caller in another process ${expected}`, () =>
      Effect.gen(function*() {
        const process = Effect.map(yield* memory.makeServer, ({ dlock }) => dlock)
        const [query, scope] = [yield* Deferred.make<string, string>(), yield* Scope.make()]
        const closePool = Effect.andThen(Deferred.fail(query, "the pool is closed"), runForkedFibers)
        const PoolLive = Layer.effectDiscard(Effect.addFinalizer(() => closePool))
        const DlockLive = Layer.effect(Dlock.Dlock, process)
        const layer = first === "Dlock"
          ? Layer.provideMerge(DlockLive, PoolLive)
          : Layer.provideMerge(PoolLive, DlockLive)
        const [leaving, healthy] = [Context.get(yield* Layer.buildWithScope(layer, scope), Dlock.Dlock), yield* process]
        let isRunning = false
        const job = Effect.andThen(Effect.sync(() => isRunning = true), Deferred.await(query))
        const request = yield* Effect.forkChild(leaving.fanout("report", job))
        yield* until(() => isRunning)
        const other = yield* Effect.forkChild(Effect.isSuccess(healthy.fanout("report", Effect.succeed("report"))))
        yield* untilFollowers(healthy, "report", 1)
        yield* Effect.andThen(Fiber.interrupt(request), Scope.close(scope, Exit.void))
        assert.strictEqual(yield* inTestTime(Fiber.join(other)), expected === "takes over")
      }))
  }
})
