/** The options `keep`, `linger` and `stale`, and `forget`. Times are in ttls of the world. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { LockAcquisitionError } from "../../../src/DlockError.js"
import type { Process, World } from "../../support/processes.js"
import { newKey, untilFollowers, untilFound, withShortTtl } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"
import { makeJob } from "./sharing.suite.js"

const long = "1 hour"

/** A job that returns the number of its run. */
const counting = () => {
  let runs = 0
  return Effect.sync(() => ++runs)
}

const forget = ({ dlock }: Process, id: string) => dlock.forget(id)

const inspect = ({ dlock }: Process, id: string) => Effect.orDie(dlock.inspect(id, "flight"))

const untilIdle = (process: Process, id: string) =>
  untilFound(inspect(process, id), ({ leader }) => leader === undefined)

/** Runs the effect, and returns the lines that it has logged. */
const logOf = <E, R>(effect: Effect.Effect<unknown, E, R>, lines: Array<string> = []) =>
  Effect.as(TestEdition.loggedTo(({ cause, message }) => lines.push(`${message} ${cause}`))(effect), lines)

export const caching = (world: World) => {
  const { elapse, test, ttlMillis } = world
  const setup = Effect.flatMap(world.makeServer, (start) => Effect.all({ a: start, b: start, id: newKey }))

  describe(`a function as \`keep\` on ${world.name}`, () => {
    test("G93: An outcome is cached for as long as the function says", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        let runs = 0
        const job = Effect.sync(() => ({ run: ++runs, expiresIn: runs === 1 ? ttlMillis : 100 * ttlMillis }))
        const ask = ({ dlock }: Process) =>
          Effect.map(
            dlock.fanout(id, job, { keep: (exit) => Exit.isSuccess(exit) ? exit.value.expiresIn : 0 }),
            ({ run }) => run
          )
        assert.deepStrictEqual([yield* ask(a), yield* ask(b)], [1, 1])
        yield* elapse(1.05)
        assert.deepStrictEqual([yield* ask(b), yield* ask(a)], [2, 2])
        yield* elapse(1.05)
        assert.strictEqual(yield* ask(a), 2)
        assert.strictEqual((yield* a.dlock.fanout(id, job, { keep: ttlMillis })).run, 3)
      }))

    test("G93: A cached failure is only for callers with a function, and `forget` deletes it", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const job = Effect.flatMap(counting(), Effect.fail)
        const byFunction = ({ dlock }: Process) => Effect.flip(dlock.fanout(id, job, { keep: () => long }))
        const byDuration = (keep: Duration.Input) => Effect.flip(b.dlock.fanout(id, job, { keep }))
        assert.deepStrictEqual([yield* byFunction(a), yield* byFunction(b), yield* byDuration(long)], [1, 1, 2])
        // These two share a flight, and the second accepts any age.
        assert.deepStrictEqual(yield* Effect.all([byFunction(b), byDuration("365 days")], { concurrency: 2 }), [1, 3])
        assert.isTrue((yield* inspect(a, id)).cached?.isFailure)
        yield* forget(b, id)
        assert.strictEqual(yield* byFunction(a), 4)
      }))

    test("G93: A defect, an interruption and an outcome that cannot be shared are never cached", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const both = Effect.failCause(Cause.combine(Cause.fail("no"), Cause.die("bug")))
        for (const job of [Effect.die("bug"), Effect.interrupt, both, Effect.succeed(/a/), Effect.fail(1n)]) {
          let calls = 0
          const exit = yield* Effect.exit(
            a.dlock.fanout<unknown, unknown, never>(id, job, { keep: () => ++calls * 1e6 })
          )
          assert.deepStrictEqual([exit._tag, calls, (yield* inspect(a, id)).cached], ["Failure", 0, undefined])
        }
      }))

    test("A function that throws, or returns no duration, is logged and loses no outcome", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const throwing = () => {
          throw new Error("no expiry")
        }
        for (
          const [keep, why] of [[throwing, "no expiry"], [() => NaN, "not NaN"], [
            () => "soon" as never,
            "soon"
          ]] as const
        ) {
          const asked = Effect.map(
            a.dlock.fanout(id, Effect.succeed(1), { keep }),
            (value) => assert.strictEqual(value, 1)
          )
          const [line] = yield* logOf(asked)
          assert.include(line, "because `keep` failed")
          assert.include(line, why)
          assert.isUndefined((yield* inspect(a, id)).cached)
        }
        for (const millis of [undefined, 0, -5]) {
          assert.isEmpty(yield* logOf(a.dlock.fanout(id, Effect.succeed(1), { keep: () => millis })))
          assert.isUndefined((yield* inspect(a, id)).cached)
        }
        yield* a.dlock.fanout(id, Effect.succeed(1), { keep: () => Infinity })
        assert.strictEqual(Math.round(Duration.toDays((yield* inspect(a, id)).cached!.expiresIn)), 365)
      }))
  })

  describe(`\`forget\` on ${world.name}`, () => {
    for (const options of [{ keep: long }, { keep: long, stale: long }, undefined] as const) {
      test(`G92, R55: Calls after \`forget\` wait for the older job, and share a new one: ${JSON.stringify(options)}`, () =>
        Effect.gen(function*() {
          const { a, b, id } = yield* setup
          const [old, fresh] = [makeJob<string>(), makeJob<string>()]
          const ask = ({ dlock }: Process, { effect }: typeof old) =>
            Effect.forkChild(dlock.fanout(id, effect, options))
          const first = yield* ask(a, old)
          yield* old.started
          const early = [first, yield* ask(a, old), yield* ask(b, old)]
          yield* untilFollowers(a.dlock, id, 1)
          // R32: callers count as earlier only if they came measurably earlier.
          yield* elapse(0.1)
          yield* forget(b, id)
          yield* elapse(0.1)
          const late = [yield* ask(a, fresh), yield* ask(b, fresh)]
          yield* elapse(0.5)
          assert.strictEqual(fresh.runs(), 0)
          yield* Deferred.succeed(old.outcome, "old")
          assert.deepStrictEqual(yield* Effect.forEach(early, Fiber.join), ["old", "old", "old"])
          yield* fresh.started
          yield* untilFollowers(a.dlock, id, 1)
          yield* Deferred.succeed(fresh.outcome, "new")
          assert.deepStrictEqual(yield* Effect.forEach(late, Fiber.join), ["new", "new"])
          assert.deepStrictEqual([old.runs(), fresh.runs()], [1, 1])
        }))
    }

    test("G92, R55: A call at the same instant as `forget` gets a new run, in the leader's process and in a new one", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const old = makeJob<string>()
        const first = yield* Effect.forkChild(a.dlock.fanout(id, old.effect, { keep: long }))
        yield* old.started
        yield* forget(a, id)
        const late = yield* Effect.forEach(
          [a, b],
          ({ dlock }) => Effect.forkChild(dlock.fanout(id, Effect.succeed("new"), { keep: long }))
        )
        yield* untilFollowers(a.dlock, id, 1)
        yield* Deferred.succeed(old.outcome, "old")
        assert.deepStrictEqual(yield* Effect.forEach([first, ...late], Fiber.join), ["old", "new", "new"])
      }))

    test("G92, R55: A `push` after `forget` leads when the older one has ended", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        for (const { dlock } of [a, b]) {
          const got: Array<unknown> = []
          const onCompleted = (exit: Exit.Exit<string, unknown>) => Effect.sync(() => void got.push(exit))
          const first = yield* a.dlock.push(id, onCompleted, { keep: long })
          yield* forget(b, id)
          const second = yield* Effect.forkChild(dlock.push(id, onCompleted, { keep: long }))
          yield* elapse(0.1)
          yield* first.complete(Exit.succeed("old"))
          yield* (yield* Fiber.join(second)).complete(Exit.succeed("new"))
          yield* runForkedFibers
          yield* until(() => got.length === 2)
          assert.sameDeepMembers(got, [Exit.succeed("old"), Exit.succeed("new")])
          yield* forget(a, id)
        }
      }))

    test("A job can forget its own id, and its callers still get its outcome", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const ask = a.dlock.fanout(id, Effect.andThen(Effect.orDie(forget(a, id)), counting()), { keep: long })
        assert.deepStrictEqual([yield* ask, yield* ask], [1, 2])
      }))
  })

  describe(`\`linger\` on ${world.name}`, () => {
    test("G94, R35: A job outlives its last caller, later callers join it, and it is cached", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* withShortTtl(setup)
        const job = makeJob<number>()
        const options = { keep: long, linger: long } as const
        const first = yield* Effect.forkChild(a.dlock.fanout(id, job.effect, options))
        yield* job.started
        yield* Fiber.interrupt(first)
        yield* elapse(0.5)
        const second = yield* Effect.forkChild(b.dlock.fanout(id, job.effect, { keep: long }))
        yield* untilFollowers(a.dlock, id, 1)
        yield* Fiber.interrupt(second)
        yield* elapse(0.5)
        yield* Deferred.succeed(job.outcome, 1)
        yield* untilIdle(a, id)
        assert.strictEqual(yield* b.dlock.fanout(id, Effect.succeed(2), options), 1)
        assert.deepStrictEqual([job.runs(), job.interrupted()], [1, 0])
      }))

    test("G94, R35: `linger` counts from the last caller of any process, and the job is interrupted after it", () =>
      Effect.gen(function*() {
        const start = yield* world.makeServer
        // The leader counts its followers at each renewal.
        const [a, b, id] = [yield* withShortTtl(start), yield* start, yield* newKey]
        const job = makeJob<number>()
        const ask = ({ dlock }: Process) => Effect.forkChild(dlock.fanout(id, job.effect, { linger: 2 * ttlMillis }))
        const first = yield* ask(a)
        yield* job.started
        yield* Fiber.interrupt(first)
        yield* elapse(1)
        const second = yield* ask(b)
        yield* untilFollowers(a.dlock, id, 1)
        yield* Fiber.interrupt(second)
        yield* elapse(1.5)
        assert.strictEqual(job.interrupted(), 0)
        yield* elapse(0.9)
        yield* until(() => job.interrupted() === 1)
        yield* untilIdle(a, id)
        assert.strictEqual(job.runs(), 1)
      }))

    test("G94, R35: An uninterruptible job that succeeds after its callers have left is cached", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const job = makeJob<number>()
        const exchange = Effect.map(Effect.uninterruptible(job.effect), (n) => n + 1)
        const first = yield* Effect.forkChild(a.dlock.fanout(id, exchange, { keep: long }))
        yield* job.started
        yield* Fiber.interrupt(first)
        yield* elapse(0.5)
        yield* Deferred.succeed(job.outcome, 1)
        yield* untilIdle(a, id)
        assert.strictEqual(yield* b.dlock.fanout(id, Effect.succeed(0), { keep: long }), 2)
      }))

    test("G30: A job without callers is interrupted after its uninterruptible part, if it has more to do", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const [step, rest] = [makeJob<number>(), makeJob<number>()]
        const job = Effect.andThen(Effect.uninterruptible(step.effect), rest.effect)
        const first = yield* Effect.forkChild(a.dlock.fanout(id, job, { keep: long }))
        yield* step.started
        yield* Fiber.interrupt(first)
        yield* elapse(0.5)
        yield* Deferred.succeed(step.outcome, 1)
        yield* untilIdle(a, id)
        assert.strictEqual(rest.interrupted(), rest.runs())
        assert.isUndefined((yield* inspect(a, id)).cached)
      }))
  })

  describe(`\`stale\` on ${world.name}`, () => {
    const options = { keep: ttlMillis / 2, stale: long } as const

    test("G95, R56: Callers of all processes get the old result at once, while one process refreshes it", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* withShortTtl(setup)
        yield* a.dlock.fanout(id, Effect.succeed("old"), options)
        yield* elapse(0.55)
        const refresh = makeJob<string>()
        const askAll = Effect.forEach([a, b, a, b, a, b], ({ dlock }) => dlock.fanout(id, refresh.effect, options), {
          concurrency: "unbounded"
        })
        assert.deepStrictEqual(new Set(yield* askAll), new Set(["old"]))
        yield* refresh.started
        // Longer than the leader takes to notice that a job has no callers.
        yield* elapse(0.8)
        assert.deepStrictEqual(new Set(yield* askAll), new Set(["old"]))
        const strict = yield* Effect.forkChild(b.dlock.fanout(id, refresh.effect, { keep: long }))
        yield* runForkedFibers
        assert.deepStrictEqual(new Set(yield* askAll), new Set(["old"]))
        yield* Deferred.succeed(refresh.outcome, "new")
        assert.strictEqual(yield* Fiber.join(strict), "new")
        assert.deepStrictEqual(new Set(yield* askAll), new Set(["new"]))
        assert.deepStrictEqual([refresh.runs(), refresh.interrupted()], [1, 0])
      }))

    test("G95, R56: A failed refresh leaves the old result, is logged, and is repeated only after `keep`", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        // The function would cache the failure.
        const terms = { keep: () => ttlMillis, stale: long } as const
        yield* a.dlock.fanout(id, Effect.succeed("old"), terms)
        yield* elapse(1.05)
        let runs = 0
        const lines: Array<string> = []
        const failing = Effect.suspend(() => Effect.fail(`down ${++runs}`))
        const ask = ({ dlock }: Process) =>
          logOf(
            Effect.map(dlock.fanout<string, string, never>(id, failing, terms), (value) =>
              assert.strictEqual(value, "old")),
            lines
          )
        const from = yield* Clock.currentTimeMillis
        yield* ask(a)
        yield* until(() => lines.length === 1)
        assert.match(lines[0]!, /refresh of .* failed.*down 1/s)
        yield* Effect.forEach([a, b, a, b], ask)
        yield* untilIdle(a, id)
        // One run, unless a busy machine has taken a whole `keep` to get here.
        assert.isAtMost(runs, 1 + ((yield* Clock.currentTimeMillis) - from) / ttlMillis)
        yield* elapse(1.05)
        const before = runs
        yield* ask(b)
        yield* until(() => runs > before)
        yield* untilIdle(b, id)
        assert.strictEqual(runs, before + 1)
      }))

    test("G95: A result is not served after `stale` or `forget`, and a refresh that hangs is stopped", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const brief = { keep: ttlMillis / 4, stale: ttlMillis }
        const job = counting()
        yield* a.dlock.fanout(id, job, brief)
        yield* elapse(0.3)
        const [hanging, lines] = [makeJob<number>(), [] as Array<string>]
        yield* logOf(a.dlock.fanout(id, hanging.effect, brief), lines)
        yield* hanging.started
        yield* elapse(1.05)
        yield* until(() => hanging.interrupted() === 1)
        assert.include(lines[0], "longer than `stale`")
        assert.strictEqual(yield* b.dlock.fanout(id, job, options), 2)
        yield* elapse(0.55)
        yield* forget(a, id)
        assert.strictEqual(yield* b.dlock.fanout(id, job, options), 3)
      }))

    test("`inspect` shows the age and the expiry of a cached result, and not its value", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        assert.notProperty(yield* inspect(b, id), "cached")
        yield* a.dlock.fanout(id, Effect.succeed("secret"), options)
        yield* elapse(0.55)
        const seen = yield* inspect(b, id)
        const { age, expiresIn, freshFor, isFailure } = seen.cached!
        assert.isAtLeast(Duration.toMillis(age), ttlMillis / 2)
        assert.strictEqual(Duration.toMillis(Duration.sum(age, expiresIn)), ttlMillis / 2 + Duration.toMillis(long))
        assert.deepStrictEqual([Duration.toMillis(freshFor), isFailure], [0, false])
        assert.notInclude(JSON.stringify(seen), "secret")
      }))

    test("An invalid option is a defect that names it", () =>
      Effect.gen(function*() {
        const { a: { dlock }, id } = yield* setup
        const calls: ReadonlyArray<readonly [string, Effect.Effect<unknown, unknown>]> = [
          ["`stale` needs the option `keep`", dlock.fanout(id, Effect.void, { stale: long })],
          ["`stale` must be", dlock.fanout(id, Effect.void, { keep: long, stale: "366 days" })],
          ["`linger` must be", dlock.fanout(id, Effect.void, { linger: "soon" as never })],
          ["`linger` needs a job", Effect.scoped(dlock.push(id, () => Effect.void, { linger: long }))],
          ["`stale` needs a job", Effect.scoped(dlock.push(id, () => Effect.void, options))]
        ]
        for (const [message, call] of calls) {
          const exit = yield* Effect.exit(call)
          assert(Exit.isFailure(exit) && Cause.hasDies(exit.cause), message)
          assert.include(Cause.pretty(exit.cause), message)
        }
      }))
  })

  describe(`the reasons of failures on ${world.name}`, () => {
    const rejected = new TypeError("refresh failed", { cause: new RangeError("invalid_grant", { cause: "HTTP 400" }) })
    const chainOf = (error: any): ReadonlyArray<string> =>
      error?.message === undefined ? [String(error)] : [`${error.name}: ${error.message}`, ...chainOf(error.cause)]

    test("G42: The names and messages of all causes arrive, for a failure and for a defect", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const chain = ["TypeError: refresh failed", "RangeError: invalid_grant", "HTTP 400"]
        const error = yield* Effect.flip(a.dlock.fanout(id, Effect.tryPromise(() => Promise.reject(rejected))))
        assert.deepStrictEqual(chainOf(error.cause), chain)
        assert.notInclude(JSON.stringify(error), "caching.suite")
        const exit = yield* Effect.exit(a.dlock.fanout(id, Effect.die(rejected)))
        assert(Exit.isFailure(exit))
        assert.deepStrictEqual(chainOf(Cause.squash(exit.cause)), chain)
      }))

    test("G42: The codes of an error and of its causes arrive, even beside a long message", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const cause = Object.assign(new RangeError("x".repeat(9_000)), { code: "E502", url: "s3cret" })
        const thrown = Object.assign(new DOMException("late", "TimeoutError"), { cause })
        for (const job of [Effect.fail(thrown), Effect.die(thrown)]) {
          const exit = yield* Effect.exit(a.dlock.fanout(id, job))
          assert(Exit.isFailure(exit))
          const error = Cause.squash(exit.cause)
          assert.nestedInclude(error, { message: "late", code: 23, "cause.name": "RangeError", "cause.code": "E502" })
          assert.match(Object(error).cause.message, /^x{3000}/)
          assert.notNestedProperty(error, "cause.url")
        }
      }))

    test("A circular or huge cause does not cost the failure", () =>
      Effect.gen(function*() {
        const { a, id } = yield* setup
        const circular = new Error("again")
        circular.cause = circular
        for (const cause of [circular, { body: "x".repeat(2 ** 21) }, 1n, () => 1, Symbol("why")]) {
          const error = yield* Effect.flip(a.dlock.fanout(id, Effect.fail(new Error("outer", { cause }))))
          assert.strictEqual(error.message, "outer")
        }
      }))

    test("A job that does not get its lock fails its callers with the error of that lock", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        yield* b.dlock.lock(id)
        const job = a.dlock.withLock(Effect.void, id, { wait: 0 })
        const error = yield* Effect.flip(a.dlock.fanout(id, job))
        assert(error instanceof LockAcquisitionError)
        assert.deepStrictEqual([error.reason, Duration.isDuration(error.waited)], ["Held", true])
      }))
  })
}
