/** `cancel`. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { Dlock } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { newKey, untilFollowers, withShortTtl } from "../../support/processes.js"
import { runForkedFibers } from "../../support/until.js"

const keep = "1 hour"

const reasonOf = (error: unknown) => error instanceof Dlock.FanoutError ? error.reason : error

const endsOf = (calls: ReadonlyArray<Fiber.Fiber<unknown, unknown>>) =>
  Effect.forEach(calls, (call) => Effect.catch(Fiber.join(call), (error) => Effect.succeed(reasonOf(error))))

export const cancelling = ({ elapse, makeServer, test }: World) => {
  /** `a` leads, `b` follows, and `c` has no part. The job ends only when `end` says so, or by an interruption. */
  const running = (options: { keep?: typeof keep; linger?: typeof keep } = {}, isDeaf = false) =>
    Effect.gen(function*() {
      const [start, id] = [yield* makeServer, yield* newKey]
      const [a, b, c] = [yield* start, yield* start, yield* start]
      const [started, end, stopped] = [
        Deferred.makeUnsafe<void>(),
        Deferred.makeUnsafe<void>(),
        Deferred.makeUnsafe<void>()
      ]
      let runs = 0
      const work = Effect.sync(() => runs++).pipe(
        Effect.andThen(Deferred.succeed(started, undefined)),
        Effect.andThen(Effect.as(Deferred.await(end), "old")),
        Effect.ensuring(Deferred.succeed(stopped, undefined))
      )
      const call = ({ dlock }: typeof a) =>
        Effect.forkChild(
          dlock.fanout(id, isDeaf ? Effect.uninterruptible(work) : work, { ...options, localErrors: true })
        )
      const calls = [yield* call(a)]
      yield* Deferred.await(started)
      calls.push(yield* call(b))
      yield* untilFollowers(c.dlock, id, 1)
      const again = ({ dlock }: typeof a) => dlock.fanout(id, Effect.succeed("new"), options)
      return { a, b, c, id, call, calls, again, end, stopped: Deferred.await(stopped), runs: () => runs }
    })

  describe("cancelling a shared job", () => {
    for (const by of ["a", "b", "c"] as const) {
      test(`G120, R90: Process ${by} stops the job and fails all callers, and its next call starts a new run`, () =>
        Effect.gen(function*() {
          const setup = yield* running({ keep, linger: keep })
          const calls = [...setup.calls, ...by === "c" ? [] : [yield* setup.call(setup[by])]]
          yield* runForkedFibers
          assert.isTrue(yield* setup[by].dlock.cancel(setup.id))
          assert.strictEqual(yield* setup.again(setup[by]), "new")
          assert.deepStrictEqual(yield* endsOf(calls), calls.map(() => "Cancelled"))
          yield* setup.stopped
          assert.strictEqual(setup.runs(), 1)
        }))
    }

    test("G120: Callers do not wait for a job that goes on, and its result is not cached", () =>
      Effect.gen(function*() {
        const { a, again, c, calls, end, id, stopped } = yield* running({ keep }, true)
        yield* c.dlock.cancel(id)
        assert.deepStrictEqual(yield* endsOf(calls), ["Cancelled", "Cancelled"])
        yield* Effect.andThen(Deferred.succeed(end, undefined), stopped)
        yield* runForkedFibers
        assert.strictEqual(yield* again(a), "new")
      }))

    test("G120: No follower takes over from a dead leader", () =>
      Effect.gen(function*() {
        const { a, c, calls, id, runs } = yield* withShortTtl(running())
        yield* a.crash
        assert.isTrue(yield* c.dlock.cancel(id))
        assert.deepStrictEqual(yield* endsOf(calls.slice(1)), ["Cancelled"])
        yield* elapse(1.1)
        assert.strictEqual(runs(), 1)
      }))

    test("R90: It also fails the callers that wait behind a forgotten run", () =>
      Effect.gen(function*() {
        const { c, call, calls, id, runs } = yield* running({ keep })
        yield* c.dlock.forget(id)
        calls.push(yield* call(c))
        yield* untilFollowers(c.dlock, id, 2)
        yield* c.dlock.cancel(id)
        assert.deepStrictEqual([yield* endsOf(calls), runs()], [["Cancelled", "Cancelled", "Cancelled"], 1])
      }))

    test("R90: Without a run it returns false, and leaves the cache and later runs alone", () =>
      Effect.gen(function*() {
        const [{ dlock }, id] = [yield* Effect.flatten(makeServer), yield* newKey]
        assert.isFalse(yield* dlock.cancel(id))
        assert.strictEqual(yield* dlock.fanout(id, Effect.succeed("first"), { keep }), "first")
        assert.isFalse(yield* dlock.cancel(id))
        assert.strictEqual(yield* dlock.fanout(id, Effect.succeed("second"), { keep }), "first")
      }))

    test("R90: The cached result outlasts a run that was to replace it", () =>
      Effect.gen(function*() {
        const [{ dlock }, id] = [yield* Effect.flatten(makeServer), yield* newKey]
        const started = Deferred.makeUnsafe<void>()
        yield* dlock.fanout(id, Effect.succeed("cached"), { keep })
        const job = Effect.andThen(Deferred.succeed(started, undefined), Effect.never)
        const call = yield* Effect.forkChild(dlock.fanout(id, job, { keep, accept: () => false }))
        yield* Effect.andThen(Deferred.await(started), dlock.cancel(id))
        assert.deepStrictEqual(yield* endsOf([call]), ["Cancelled"])
        assert.strictEqual(yield* dlock.fanout(id, Effect.succeed("new"), { keep }), "cached")
      }))

    test("R90: It fails the callbacks of a `push`, whose `complete` then changes nothing", () =>
      Effect.gen(function*() {
        const [{ dlock }, id] = [yield* Effect.flatten(makeServer), yield* newKey]
        const told = Deferred.makeUnsafe<string, unknown>()
        const { complete } = yield* dlock.push<string, never, never>(
          id,
          (exit) => Effect.asVoid(Deferred.done(told, exit)),
          { keep }
        )
        assert.isTrue(yield* dlock.cancel(id))
        assert.strictEqual(reasonOf(yield* Effect.flip(Deferred.await(told))), "Cancelled")
        yield* complete(Exit.succeed("old"))
        assert.strictEqual(yield* dlock.fanout(id, Effect.succeed("new"), { keep }), "new")
      }))
  })
}
