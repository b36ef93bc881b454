/** Which callers of `fanout` share a read of the cache. The memory store answers too soon for reads to overlap. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import type { Fanout } from "../../../src/index.js"
import { Dlock } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import type { CacheRequest } from "../../../src/internal/port/flightStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { settleFibers, verb } from "../lease/fakeStore.js"

const usual = { keep: "1 minute", stale: "1 hour" } as const

/** A process that cached "old" 30 seconds ago, and gets the answer to a read when the test says so. */
const setup = Effect.gen(function*() {
  const store = yield* (yield* Memory.makeServer()).connect("process")
  const reads = verb<CacheRequest, void>()
  let isFilled = false
  const maxAges: Array<number> = []
  const readCached = (request: CacheRequest) => {
    maxAges.push(request.maxAgeMillis)
    return Effect.tap(store.flights.readCached(request), () => isFilled ? reads.call(request) : Effect.void)
  }
  const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
  const dlock = yield* Scope.provide(Assembly.make({ ...store, flights: { ...store.flights, readCached } }, {}), scope)
  yield* dlock.fanout("id", Effect.succeed("old"), { keep: "1 hour" })
  isFilled = true
  yield* TestClock.adjust("30 seconds")
  let runs = 0
  const counted = Effect.as(Effect.sync(() => runs++), "new")
  const call = (options: Fanout.WithKeep<Fanout.Options, string, never> = {}, id = "id", job = counted) =>
    Effect.tap(Effect.forkChild(dlock.fanout(id, job, { ...usual, ...options })), () => settleFibers)
  /** Answers all reads, also those that follow, and returns their number. */
  const answerAll = Effect.gen(function*() {
    let count = 0
    for (; reads.calls.length > 0; count++) {
      reads.calls.shift()?.reply()
      yield* settleFibers
    }
    return count
  })
  return { dlock, reads, maxAges, call, answerAll, runs: () => runs, close: Scope.close(scope, Exit.void) }
})

describe("reads of the cache", () => {
  it.effect("R55: Callers that come during a read share the next one, so they notice a `forget`", () =>
    Effect.gen(function*() {
      const { answerAll, call, dlock } = yield* setup
      const first = yield* call()
      yield* Effect.provideService(Dlock.forget("id"), Dlock.Dlock, dlock)
      const callers = [first, yield* call(), yield* call()]
      assert.strictEqual(yield* answerAll, 2)
      assert.deepStrictEqual(yield* Effect.forEach(callers, Fiber.join), ["old", "new", "new"])
    }))

  for (
    const [what, options, id] of [
      ["a shorter `keep`", { keep: "1 second", stale: "20 seconds" }, "id"],
      ["a shorter `stale`", { keep: "20 seconds", stale: "1 second" }, "id"],
      ["another id", { keep: "20 seconds", stale: "20 seconds" }, "other"]
    ] as const
  ) {
    it.effect(`R56: A caller with ${what} does not get what was read for another`, () =>
      Effect.gen(function*() {
        const { answerAll, call } = yield* setup
        const callers = [yield* call({ keep: "20 seconds", stale: "20 seconds" }), yield* call(options, id)]
        yield* answerAll
        assert.deepStrictEqual(yield* Effect.forEach(callers, Fiber.join), ["old", "new"])
      }))
  }

  it.effect("R66: Any three callers share a read, and each is served as it would be alone", () =>
    Effect.gen(function*() {
      const kinds = [
        { keep: 30_000, stale: 0, is: "fresh" },
        { keep: 40_000, stale: 10, is: "fresh" },
        { keep: 29_990, stale: 10, is: "stale" },
        { keep: 10_000, stale: 50_000, is: "stale" },
        { keep: 29_999, stale: 0, is: "too old" },
        { keep: 20_000, stale: 9_999, is: "too old" }
      ]
      for (const three of kinds.flatMap((a) => kinds.flatMap((b) => kinds.map((c) => [a, b, c])))) {
        const { answerAll, call, close } = yield* setup
        const what = JSON.stringify(three)
        const ran: Array<string> = []
        yield* call()
        const callers = yield* Effect.forEach(
          three,
          ({ is, ...options }) => call(options, "id", Effect.as(Effect.sync(() => ran.push(is)), "new"))
        )
        assert.isAtMost(yield* answerAll, 2, what)
        const expected = three.map(({ is }) => is === "too old" ? "new" : "old")
        assert.deepStrictEqual(yield* Effect.forEach(callers, Fiber.join), expected, what)
        assert.lengthOf(ran, three.every(({ is }) => is === "fresh") ? 0 : 1, what)
        assert.notInclude(ran, "fresh", what)
        yield* close
      }
    }))

  it.effect("R66: A read asks for nothing older than its callers accept", () =>
    Effect.gen(function*() {
      const { answerAll, call, maxAges } = yield* setup
      for (const [keep, stale] of [[50, 0], [100, 900], [500, 1]] as const) yield* call({ keep, stale })
      yield* answerAll
      assert.deepStrictEqual(maxAges.slice(1), [50, 1_000])
    }))

  it.effect("R66: A caller with a longer `keep` does not share the miss of an earlier read", () =>
    Effect.gen(function*() {
      const { answerAll, call } = yield* setup
      const callers = [yield* call({ keep: 1_000, stale: 0 }), yield* call({ stale: 0 })]
      yield* answerAll
      assert.deepStrictEqual(yield* Effect.forEach(callers, Fiber.join), ["new", "old"])
    }))

  it.effect("R56: If only fresh callers are left in a read, its refresh goes to the next stale one", () =>
    Effect.gen(function*() {
      const { answerAll, call, reads, runs } = yield* setup
      const stale = call({ keep: "10 seconds" })
      yield* Effect.andThen(call(), call())
      const leaving = yield* stale
      reads.calls.shift()?.reply()
      yield* Effect.andThen(settleFibers, Fiber.interrupt(leaving))
      assert.deepStrictEqual([yield* answerAll, runs()], [1, 0])
      yield* stale
      assert.deepStrictEqual([yield* answerAll, runs()], [1, 1])
    }))

  it.effect("A caller that accepts failures, or does not wait for a connection, has a read of its own", () =>
    Effect.gen(function*() {
      const { call, reads } = yield* setup
      // A function `keep` accepts this age too, so only one field differs.
      yield* call({ keep: "365 days" })
      yield* call({ keep: () => "1 minute" })
      yield* call({ keep: "365 days", onBackendError: "run" })
      assert.deepStrictEqual(
        reads.calls.map(({ input }) => [input.acceptsFailure, input.waitsForConnection]),
        [[false, true], [true, true], [false, false]]
      )
    }))

  it.effect("With a `keep` of zero, `stale` serves nothing", () =>
    Effect.gen(function*() {
      const { answerAll, call } = yield* setup
      const caller = yield* call({ keep: 0 })
      assert.deepStrictEqual([yield* answerAll, yield* Fiber.join(caller)], [0, "new"])
    }))

  it.effect("A failed read also fails those that wait for the next one, and a later caller reads again", () =>
    Effect.gen(function*() {
      const { answerAll, call, reads } = yield* setup
      const callers = [yield* call(), yield* call()]
      reads.calls.shift()?.fail()
      for (const caller of callers) {
        assert.deepInclude(yield* Effect.flip(Fiber.join(caller)), { _tag: "BackendError", reason: "Unreachable" })
      }
      const later = yield* call()
      assert.deepStrictEqual([yield* answerAll, yield* Fiber.join(later)], [1, "old"])
    }))

  it.effect("R56: Nothing is read or run for callers that have left, and the next one gets their refresh", () =>
    Effect.gen(function*() {
      const { answerAll, call, runs } = yield* setup
      const stale = call({ keep: "10 seconds" })
      yield* Effect.forEach([yield* stale, yield* stale], Fiber.interrupt)
      assert.deepStrictEqual([yield* answerAll, runs()], [1, 0])
      yield* stale
      assert.deepStrictEqual([yield* answerAll, runs()], [1, 1])
    }))

  it.effect("R55, R66: Without `stale` too, a caller does not get a hit that was read before it came", () =>
    Effect.gen(function*() {
      const { answerAll, call, dlock } = yield* setup
      const first = yield* call({ stale: 0 })
      yield* Effect.provideService(Dlock.forget("id"), Dlock.Dlock, dlock)
      const second = yield* call({ stale: 0 })
      assert.strictEqual(yield* answerAll, 2)
      assert.deepStrictEqual(yield* Effect.forEach([first, second], Fiber.join), ["old", "new"])
    }))

  it.effect("R66: Callers without `stale` share a miss, and later ones join its flight without a read", () =>
    Effect.gen(function*() {
      const { answerAll, call } = yield* setup
      const slow = call({ stale: 0 }, "other", Effect.delay(Effect.succeed("slow"), 100))
      const callers = [yield* slow, yield* slow]
      assert.strictEqual(yield* answerAll, 1)
      callers.push(yield* call({ stale: 0 }, "other"))
      assert.strictEqual(yield* answerAll, 0)
      yield* TestClock.adjust(100)
      assert.deepStrictEqual(yield* Effect.forEach(callers, Fiber.join), ["slow", "slow", "slow"])
    }))

  for (
    const [what, options] of [
      ["a rejection", { stale: 0, accept: () => false }],
      ["a revalidation", { keep: "10 seconds" }]
    ] as const
  ) {
    it.effect(`G102, R66: Other callers get the cached outcome while the job of ${what} runs`, () =>
      Effect.gen(function*() {
        const { answerAll, call, dlock } = yield* setup
        yield* call(options, "id", Effect.never)
        yield* answerAll
        assert.isDefined((yield* Effect.provideService(Dlock.inspect("id", "flight"), Dlock.Dlock, dlock)).leader)
        const other = yield* call({ stale: 0 })
        assert.strictEqual(yield* answerAll, 1)
        assert.strictEqual(yield* Fiber.join(other), "old")
      }))
  }

  it.effect("R66: A caller that came too late for a flight reads the cache before it joins the next", () =>
    Effect.gen(function*() {
      const { answerAll, call, dlock } = yield* setup
      yield* call({ keep: 0 }, "id", Effect.delay(Effect.succeed("forgotten"), 100))
      yield* Effect.provideService(Dlock.forget("id"), Dlock.Dlock, dlock)
      const late = yield* call({ stale: 0 })
      assert.strictEqual(yield* answerAll, 1)
      yield* Effect.andThen(TestClock.adjust(100), settleFibers)
      assert.deepStrictEqual([yield* answerAll, yield* Fiber.join(late)], [1, "new"])
    }))

  it.effect("G102, R66: A call without `keep` does not make a reader share the miss of one with a shorter `keep`", () =>
    Effect.gen(function*() {
      const { answerAll, call } = yield* setup
      const job = Effect.delay(Effect.succeed("new"), 100)
      const callers = yield* Effect.forEach([1_000, 60_000, 0], (keep) => call({ keep, stale: 0 }, "id", job))
      yield* Effect.andThen(answerAll, TestClock.adjust(100))
      assert.deepStrictEqual(yield* Effect.forEach(callers, Fiber.join), ["new", "old", "new"])
    }))

  it.effect("R66: Neither `push` nor a call without `keep` overtakes a caller that is still reading", () =>
    Effect.gen(function*() {
      const { call, dlock } = yield* setup
      const job = Effect.delay(Effect.succeed("first"), 100)
      for (const id of ["plain", "pushed"]) yield* call({ stale: 0 }, id, job)
      const plain = yield* call({ keep: 0, stale: 0 }, "plain")
      const refusal = yield* Effect.flip(dlock.push("pushed", () => Effect.void))
      yield* TestClock.adjust(100)
      assert.deepStrictEqual([yield* Fiber.join(plain), refusal._tag], ["first", "LockAcquisitionError"])
    }))

  it.effect("G36: When a read fails, callers with different values of `keep` share one run", () =>
    Effect.gen(function*() {
      const { call, reads } = yield* setup
      const callers = yield* Effect.forEach(
        [1_000, 2_000, () => 3_000],
        (keep) => call({ keep, stale: 0, onBackendError: "run" }, "id", Effect.delay(Effect.succeed(String(keep)), 100))
      )
      reads.calls.shift()?.fail()
      yield* Effect.andThen(settleFibers, TestClock.adjust(100))
      assert.deepStrictEqual(yield* Effect.forEach(callers, Fiber.join), ["1000", "1000", "1000"])
    }))

  it.effect("G94: With `linger`, the job runs although its caller has left during the read", () =>
    Effect.gen(function*() {
      const { call, runs } = yield* setup
      yield* Fiber.interrupt(yield* call({ stale: 0, linger: "1 minute" }, "other"))
      yield* settleFibers
      assert.strictEqual(runs(), 1)
    }))

  it.effect("A caller does not share the failure of a read that all of its callers had left", () =>
    Effect.gen(function*() {
      const { answerAll, call, reads } = yield* setup
      yield* Fiber.interrupt(yield* call())
      const later = yield* call()
      reads.calls.shift()?.fail()
      assert.deepStrictEqual([yield* answerAll, yield* Fiber.join(later)], [1, "old"])
    }))

  it.effect("R56: A caller without `stale` gets nothing stale, even in the first millisecond after `keep`", () =>
    Effect.gen(function*() {
      const { answerAll, call } = yield* setup
      yield* call({}, "other", Effect.succeed("old"))
      yield* answerAll
      yield* TestClock.adjust(usual.keep)
      const caller = yield* call({ stale: 0 }, "other")
      yield* answerAll
      assert.strictEqual(yield* Fiber.join(caller), "new")
    }))

  it.effect("A closed service fails its callers, and neither reads nor runs anything for new ones", () =>
    Effect.gen(function*() {
      const { call, close, reads, runs } = yield* setup
      const early = yield* call()
      yield* close
      for (const caller of [early, yield* call(), yield* call({ stale: 0 })]) {
        assert.match((yield* Effect.flip(Fiber.join(caller))).message, /closed/)
      }
      assert.deepStrictEqual([reads.calls.length, runs()], [1, 0])
    }))
})
