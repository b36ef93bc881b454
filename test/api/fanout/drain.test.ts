/** G31, R78 (closing): what the `drainTimeout` of a layer does to its shared jobs. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Dlock } from "../../../src/index.js"
import { runForkedFibers } from "../../support/until.js"
import { now, test } from "../../support/virtualProcesses.js"

type Start = Parameters<Parameters<typeof test>[1]>[0]

const drainTimeout = 60_000
const keep = "1 hour"

const lasting = (millis: number) => Effect.as(Effect.sleep(millis), "old")

/** Two processes in a deploy. `close` closes the old one, and returns how long that took. */
const deploy = (start: Start, options: Dlock.Options = { drainTimeout }) =>
  Effect.gen(function*() {
    const lines: Array<string> = []
    const logged = TestEdition.loggedTo(({ message }) => void lines.push(String(message)))
    const layer = yield* Scope.make()
    const { cut, dlock: old, heal } = yield* logged(Scope.provide(start(options), layer))
    const { dlock: next } = yield* logged(start())
    const close = Effect.gen(function*() {
      const began = yield* now
      yield* logged(Scope.close(layer, Exit.void))
      return (yield* now) - began
    })
    const callNext = next.fanout("id", Effect.succeed("next"), { keep })
    /** The old process runs the job, and the next one follows it. */
    const share = <E>(job: Effect.Effect<string, E>) =>
      Effect.gen(function*() {
        const own = yield* Effect.forkScoped(old.fanout("id", job, { keep: () => keep }))
        const follower = yield* Effect.forkScoped(Effect.delay(callNext, 1))
        yield* Effect.sleep(1_000)
        return { own, follower }
      })
    return { old, next, callNext, share, close, cut, heal, lines }
  })

describe("the `drainTimeout` of a layer", () => {
  test("R78: A job finishes for all callers, beyond its `ttl`, under its lock and with further calls", (start) =>
    Effect.gen(function*() {
      const { callNext, close, lines, old, share } = yield* deploy(start)
      const job = old.withLock(Effect.andThen(lasting(30_000), old.fanout("inner", lasting(1_000))), "lock")
      const { follower, own } = yield* share(job)
      assert.strictEqual(yield* close, 30_000)
      const results = [yield* Fiber.join(own), yield* Fiber.join(follower), yield* callNext]
      assert.deepStrictEqual([results, lines], [["old", "old", "old"], []])
    }))

  test("R78: At the limit the job is stopped, and both processes say so", (start) =>
    Effect.gen(function*() {
      const { close, lines, share } = yield* deploy(start)
      const { follower, own } = yield* share(Effect.never)
      assert.strictEqual(yield* close, drainTimeout)
      assert.strictEqual((yield* Effect.flip(Fiber.join(own)))._tag, "BackendError")
      assert.strictEqual(yield* Fiber.join(follower), "next")
      assert.lengthOf(lines, 2)
      assert.include(lines[0], "`drainTimeout` has passed, so closing stops the shared jobs \"id\"")
      assert.include(lines[1], "The shared job \"id\" starts again in this process")
    }))

  test("R78: By default, closing does not wait", (start) =>
    Effect.gen(function*() {
      const { close, share } = yield* deploy(start, {})
      const { follower } = yield* share(lasting(2_000))
      assert.deepStrictEqual([yield* close, yield* Fiber.join(follower)], [0, "next"])
    }))

  test("R78: It waits although the closing fiber was interrupted, as by a signal", (start) =>
    Effect.gen(function*() {
      const { close, share } = yield* deploy(start)
      const main = yield* Effect.forkScoped(Effect.ensuring(Effect.never, close))
      const { follower } = yield* share(lasting(5_000))
      yield* Fiber.interrupt(main)
      assert.strictEqual(yield* Fiber.join(follower), "old")
    }))

  for (const [linger, millis, result] of [[keep, 4_000, "old"], [0, 0, "next"]] as const) {
    test(`R78: With a \`linger\` of ${linger}, a job whose caller has left delays it by ${millis} ms`, (start) =>
      Effect.gen(function*() {
        const { callNext, close, old } = yield* deploy(start)
        yield* Effect.timeoutOption(old.fanout("id", lasting(5_000), { keep, linger }), 1_000)
        assert.deepStrictEqual([yield* close, yield* callNext], [millis, result])
      }))
  }

  test("R78: A job that begins during the drain finishes too", (start) =>
    Effect.gen(function*() {
      const { callNext, close, old } = yield* deploy(start)
      yield* Effect.forkScoped(old.fanout("first", lasting(5_000)))
      yield* Effect.forkScoped(Effect.delay(old.fanout("id", lasting(5_000), { keep }), 4_000))
      yield* Effect.sleep(1_000)
      assert.deepStrictEqual([yield* close, yield* callNext], [8_000, "old"])
    }))

  test("R78: A failure stays in the process, because the job's services may have closed", (start) =>
    Effect.gen(function*() {
      const { callNext, close, share } = yield* deploy(start)
      const { follower, own } = yield* share(Effect.delay(Effect.fail("the pool has closed"), 5_000))
      assert.strictEqual(yield* close, 4_000)
      const results = [yield* Effect.flip(Fiber.join(own)), yield* Fiber.join(follower), yield* callNext]
      assert.deepStrictEqual(results, ["the pool has closed", "next", "next"])
    }))

  for (const [when, millis] of [["during", 2_000], ["before", 500]] as const) {
    test(`R78: A result is stored after a short outage at the end of its job, ${when} the drain`, (start) =>
      Effect.gen(function*() {
        const { close, cut, heal, share } = yield* deploy(start)
        const { follower } = yield* share(Effect.tap(lasting(millis), () => cut))
        yield* Effect.forkScoped(Effect.delay(heal, 3_000))
        yield* close
        assert.strictEqual(yield* Fiber.join(follower), "old")
      }))
  }

  for (const [when, patience] of [["before", 500], ["during", 2_000]] as const) {
    test(`R78: It takes over no job for a caller that has left ${when} the drain`, (start) =>
      Effect.gen(function*() {
        const { close, next, old } = yield* deploy(start)
        let takeovers = 0
        const job = Effect.andThen(Effect.sync(() => takeovers++), Effect.never)
        yield* Effect.forkScoped(Effect.timeout(next.fanout("id", Effect.never, { ttl: 300 }), 3_000))
        yield* Effect.forkScoped(old.fanout("own", lasting(30_000)))
        yield* Effect.sleep(10)
        yield* Effect.forkScoped(Effect.timeout(old.fanout("id", job, { linger: keep }), patience))
        yield* Effect.sleep(990)
        assert.deepStrictEqual([yield* close, takeovers], [29_000, 0])
      }))
  }

  test("R78: It does not wait for a job of another process", (start) =>
    Effect.gen(function*() {
      const { close, next, old } = yield* deploy(start)
      yield* Effect.forkScoped(next.fanout("id", Effect.never))
      const own = yield* Effect.forkScoped(Effect.delay(Effect.flip(old.fanout("id", Effect.void)), 1))
      yield* Effect.sleep(10)
      assert.deepStrictEqual([yield* close, (yield* Fiber.join(own))._tag], [0, "BackendError"])
    }))

  describe("under `TestClock`", () => {
    const closeUnder = (job: Effect.Effect<string>) =>
      Effect.gen(function*() {
        const layer = yield* Scope.make()
        const services = yield* Layer.buildWithScope(Dlock.layerMemoryOptions({ drainTimeout }), layer)
        const call = Context.get(services, Dlock.Dlock).fanout("id", job, { ttl: keep })
        const caller = yield* Effect.forkChild(Effect.catch(call, ({ _tag }) => Effect.succeed(_tag)))
        yield* runForkedFibers
        const closing = yield* Effect.forkChild(Scope.close(layer, Exit.void))
        yield* runForkedFibers
        return { closing, result: Effect.andThen(Fiber.join(closing), Fiber.join(caller)) }
      })

    it.effect("R78: It follows the test's clock", () =>
      Effect.gen(function*() {
        const { closing, result } = yield* closeUnder(lasting(5_000))
        yield* TestClock.adjust(4_999)
        assert.isFalse(Edition.hasEnded(closing))
        yield* TestClock.adjust(1)
        assert.strictEqual(yield* result, "old")
      }))

    it.effect("G111: It ends if the clock stands still", () =>
      Effect.gen(function*() {
        const { result } = yield* closeUnder(Effect.never)
        assert.strictEqual(yield* result, "BackendError")
      }))
  })
})
