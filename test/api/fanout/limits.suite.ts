/** Jobs that hang or wait for themselves, and cached results that have gone bad. Times are in ttls of the world. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import type { Process, World } from "../../support/processes.js"
import { newKey, untilFollowers, untilFound } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"

const long = "1 hour" as const

/** A job that returns the number of its run. */
const counting = () => {
  let runs = 0
  return Effect.sync(() => ++runs)
}

/** A job that hangs until the end of the test. */
const hanging = (kind: "interruptible" | "uninterruptible") =>
  Effect.gen(function*() {
    const end = yield* Effect.acquireRelease(Deferred.make<number>(), (end) => Deferred.succeed(end, -1))
    const seen = { begun: 0, interrupted: 0 }
    const job = Effect.andThen(Effect.sync(() => seen.begun++), Deferred.await(end)).pipe(
      Effect.onInterrupt(() => Effect.sync(() => seen.interrupted++))
    )
    return { seen, end, job: kind === "interruptible" ? job : Effect.uninterruptible(job) }
  })

const untilIdle = ({ dlock }: Process, id: string) =>
  untilFound(Effect.orDie(dlock.inspect(id, "flight")), ({ leader }) => leader === undefined)

const assertOverran = (error: unknown): void => {
  assert.deepInclude(error as object, { _tag: "FanoutError", reason: "Interrupted" })
  assert.include(Object(error).message, "`maxRun`")
}

export const limits = (world: World) => {
  const { elapse, test, ttlMillis } = world
  const setup = Effect.flatMap(world.makeServer, (start) => Effect.all({ a: start, b: start, id: newKey }))

  // A follower must join before `maxRun` has passed, so these tests do not share the event loop with others.
  describe(`\`maxRun\` on ${world.name}`, { concurrent: false }, () => {
    for (const kind of ["interruptible", "uninterruptible"] as const) {
      test(`G97, R60: All callers of a hung job fail, and the id is free: ${kind}`, () =>
        Effect.gen(function*() {
          const { a, b, id } = yield* setup
          const { end, job, seen } = yield* hanging(kind)
          const options = { keep: long, linger: long, maxRun: ttlMillis } as const
          const leader = yield* Effect.forkChild(Effect.flip(a.dlock.fanout(id, job, options)))
          yield* until(() => seen.begun === 1)
          const follower = yield* Effect.forkChild(Effect.flip(b.dlock.fanout(id, job)))
          yield* untilFollowers(a.dlock, id, 1)
          yield* elapse(1.05)
          assertOverran(yield* Fiber.join(leader))
          assertOverran(yield* Fiber.join(follower))
          yield* runForkedFibers
          yield* until(() => seen.interrupted === Number(kind === "interruptible"))
          assert.strictEqual(yield* a.dlock.fanout(id, Effect.succeed(2), options), 2)
          // The late result of the abandoned job is discarded.
          yield* Deferred.succeed(end, 1)
          assert.strictEqual(yield* b.dlock.fanout(id, Effect.succeed(3), options), 2)
        }))
    }

    test("R60: A job that was stopped, and ignores that, frees its id too", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const { job, seen } = yield* hanging("uninterruptible")
        const leader = yield* Effect.forkChild(a.dlock.fanout(id, job, { maxRun: ttlMillis }))
        yield* until(() => seen.begun === 1)
        yield* Fiber.interrupt(leader)
        yield* elapse(1.05)
        yield* untilIdle(b, id)
        assert.strictEqual(yield* b.dlock.fanout(id, Effect.succeed(2)), 2)
      }))

    test("R60: It ends a `push` that is never completed", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const told = yield* Deferred.make<unknown, unknown>()
        yield* a.dlock.push(id, (exit) => Effect.asVoid(Deferred.done(told, exit)), { maxRun: ttlMillis / 2 })
        yield* elapse(0.55)
        assertOverran(yield* Effect.flip(Deferred.await(told)))
      }))
  })

  describe(`\`accept\` on ${world.name}`, () => {
    for (const stale of [undefined, long] as const) {
      test(`G98, R58: Callers in two processes that reject one result share one run, with stale: ${stale}`, () =>
        Effect.gen(function*() {
          const { a, b, id } = yield* setup
          const job = counting()
          const options = { keep: long, stale } as const
          yield* a.dlock.fanout(id, job, options)
          const calls = Array.from(
            { length: 20 },
            (_, i) => (i % 2 ? a : b).dlock.fanout(id, job, { ...options, accept: (run) => run !== 1 })
          )
          assert.deepStrictEqual(yield* Effect.all(calls, { concurrency: "unbounded" }), calls.map(() => 2))
          assert.strictEqual(yield* b.dlock.fanout(id, job, options), 2)
        }))

      test(`G98: A cached outcome that does not decode is a miss, with stale: ${stale}`, () =>
        Effect.gen(function*() {
          const { a, b, id } = yield* setup
          const options = { keep: () => long, stale } as const
          const next = { ...options, schema: { success: Schema.Number, error: Schema.Number } }
          yield* Effect.flip(a.dlock.fanout(id, Effect.fail("old"), options))
          assert.strictEqual(yield* Effect.flip(b.dlock.fanout(id, Effect.fail(1), next)), 1)
          yield* b.dlock.forget(id)
          yield* a.dlock.fanout(id, Effect.succeed("old"), options)
          const job = counting()
          assert.deepStrictEqual([yield* b.dlock.fanout(id, job, next), yield* b.dlock.fanout(id, job, next)], [1, 1])
        }))
    }

    test("R58: It is asked only about cached results, so one that rejects everything causes one run", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const asked: Array<number> = []
        const call = a.dlock.fanout(id, counting(), { keep: long, accept: (run) => asked.push(run) < 0 })
        assert.deepStrictEqual([yield* call, yield* call, yield* call], [1, 2, 3])
        assert.deepStrictEqual(asked, [1, 2])
      }))

    test("R58: A rejected result stays for other callers if the job fails", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        yield* a.dlock.fanout(id, Effect.succeed(1), { keep: long })
        const rejecting = a.dlock.fanout(id, Effect.fail("down"), { keep: long, accept: () => false })
        assert.strictEqual(yield* Effect.flip(rejecting), "down")
        assert.strictEqual(yield* a.dlock.fanout(id, Effect.succeed(2), { keep: long }), 1)
      }))

    test("R58: Callers that take the cached result again and again do not starve one that rejects it", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const job = counting()
        const plain = a.dlock.fanout(id, job, { keep: long })
        yield* plain
        yield* Effect.forkScoped(Effect.repeat(plain, { until: (run) => run > 1 }))
        assert.strictEqual(yield* a.dlock.fanout(id, job, { keep: long, accept: (run) => run > 1 }), 2)
      }))

    test("R58: A `push` that rejects the cached result leads", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        yield* a.dlock.fanout(id, Effect.succeed(1), { keep: long })
        const told = yield* Deferred.make<unknown, unknown>()
        const options = { keep: long, accept: () => false } as const
        const { complete } = yield* a.dlock.push(id, (exit) => Effect.asVoid(Deferred.done(told, exit)), options)
        yield* complete(Exit.succeed(2))
        assert.strictEqual(yield* Deferred.await(told), 2)
      }))

    test("A call dies if it throws, or returns a promise", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        yield* a.dlock.fanout(id, Effect.succeed(1), { keep: long })
        const defectOf = (accept: () => unknown) =>
          a.dlock.fanout(id, Effect.succeed(2), { keep: long, accept: accept as () => boolean }).pipe(
            Effect.exit,
            Effect.map((exit) => Exit.isFailure(exit) && Cause.hasDies(exit.cause) && String(Cause.squash(exit.cause)))
          )
        assert.include(yield* defectOf(() => assert.fail("a bug")), "a bug")
        assert.include(yield* defectOf(() => Promise.resolve(false)), "option `accept`")
      }))
  })

  describe(`the end of a stale result on ${world.name}`, () => {
    test("G95: A refresh that succeeds ends it, even if `keep` declines the new result", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const keep = (exit: Exit.Exit<string | null, never>) => Exit.isSuccess(exit) && exit.value ? ttlMillis / 10 : 0
        const ask = (row: string | null) => a.dlock.fanout(id, Effect.succeed(row), { keep, stale: long })
        yield* ask("row")
        yield* elapse(0.15)
        assert.strictEqual(yield* ask(null), "row")
        yield* untilFound(Effect.orDie(b.dlock.inspect(id, "flight")), ({ cached }) => cached === undefined)
        assert.isNull(yield* ask(null))
      }))

    test("R56: A hung refresh is stopped in time although callers wait for it, and they share a new run", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const { job, seen } = yield* hanging("interruptible")
        const options = { keep: ttlMillis / 10, stale: 2 * ttlMillis }
        const logged: Array<string> = []
        yield* a.dlock.fanout(id, Effect.succeed(0), options)
        yield* elapse(0.15)
        yield* TestEdition.loggedTo(({ cause }) => logged.push(cause))(a.dlock.fanout(id, job, options))
        yield* until(() => seen.begun === 1)
        const next = counting()
        const waiting = yield* Effect.forEach(
          [a, b],
          ({ dlock }) => Effect.forkChild(dlock.fanout(id, next, { keep: long }))
        )
        yield* runForkedFibers
        yield* elapse(2.05)
        assert.deepStrictEqual(yield* Effect.forEach(waiting, Fiber.join), [1, 1])
        assert.strictEqual(seen.interrupted, 1)
        assert.lengthOf(logged, 1)
        assert.include(logged[0], "was stopped")
      }))

    test("R56: A layer that closes leaves its refresh to the next caller", () =>
      Effect.gen(function*() {
        const start = yield* world.makeServer
        const [a, id] = [yield* start, yield* newKey]
        const { job } = yield* hanging("interruptible")
        // The next refresh would be due only after this `keep`.
        const options = { keep: ttlMillis, stale: long } as const
        yield* a.dlock.fanout(id, Effect.succeed(0), options)
        yield* elapse(1.05)
        yield* Effect.scoped(Effect.flatMap(start, ({ dlock }) => dlock.fanout(id, job, options)))
        let isRefreshed = false
        yield* a.dlock.fanout(id, Effect.sync(() => Number(isRefreshed = true)), options)
        yield* until(() => isRefreshed)
      }))
  })

  describe(`a job that waits for itself on ${world.name}`, () => {
    const assertCyclic = (error: unknown) =>
      assert.deepInclude(error as object, { _tag: "FanoutError", reason: "Abandoned" })

    test("R61: A call with the id of its own job fails at once, also through another job", () =>
      Effect.gen(function*() {
        const { a: { dlock }, id } = yield* setup
        const inner = dlock.fanout(id, Effect.succeed(1))
        for (const job of [inner, Effect.timeout(inner, long), dlock.fanout(`${id}-other`, inner)]) {
          assertCyclic(yield* Effect.flip(dlock.fanout(id, job, { keep: long, stale: long })))
        }
        assert.strictEqual(yield* inner, 1)
      }))

    test("R61: Two jobs that have begun independently cannot wait for each other", () =>
      Effect.gen(function*() {
        const { a: { dlock }, id } = yield* setup
        let begun = 0
        const calling = (own: string, other: string) =>
          Effect.flip(dlock.fanout(
            own,
            Effect.sync(() => begun++).pipe(
              Effect.andThen(until(() => begun === 2)),
              Effect.andThen(dlock.fanout(other, Effect.void))
            )
          ))
        const errors = yield* Effect.all([calling(id, `${id}-2`), calling(`${id}-2`, id)], { concurrency: 2 })
        errors.forEach(assertCyclic)
      }))

    test("R61: A fiber that has outlived its job can call that id", () =>
      Effect.gen(function*() {
        const { a: { dlock }, id } = yield* setup
        const [go, result] = [yield* Deferred.make<void>(), yield* Deferred.make<number, unknown>()]
        const later = Deferred.into(Effect.andThen(Deferred.await(go), dlock.fanout(id, Effect.succeed(2))), result)
        yield* dlock.fanout(id, Effect.as(Effect.forkDetach(later), 1))
        yield* Deferred.succeed(go, undefined)
        assert.strictEqual(yield* Deferred.await(result), 2)
      }))
  })
}
