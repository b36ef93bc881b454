/** R75 (private runs) on the test clock, and who learns of an error that cannot be stored. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { inspect } from "node:util"
import { Dlock } from "../../../src/index.js"
import { memory } from "../../support/processes.js"
import { runForkedFibers } from "../../support/until.js"
import { Down, down, failFor, local, NotFound, on, twoProcesses } from "./localErrors.suite.js"

const elapse = (millis: number) => Effect.all([runForkedFibers, TestClock.adjust(millis), runForkedFibers])

const setup = Effect.suspend(() => {
  const lines: Array<string> = []
  const logging = TestEdition.loggedTo(({ cause, message }) => void lines.push(inspect([message, cause], { depth: 9 })))
  return Effect.map(logging(twoProcesses(memory)), (processes) => ({ ...processes, lines }))
})

const defectOf = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.map(
    Effect.exit(effect),
    (exit) => Exit.isFailure(exit) && Cause.hasDies(exit.cause) && Cause.squash(exit.cause)
  )

const limited = Object.assign(new Error("HTTP 429"), { headers: new Map([["authorization", "SECRET"]]) })

it.effect("G108: All callers that waited share one private run, even if it ends immediately", () =>
  Effect.gen(function*() {
    const { a, b, id, lines } = yield* setup
    let runs = 0
    const call = Effect.flip(b.fanout(id, Effect.suspend(() => Effect.fail(new Down({ detail: ++runs }))), local))
    const { follower } = yield* failFor({ a, id }, down, Effect.replicateEffect(call, 10, { concurrency: 10 }))
    assert.deepStrictEqual([new Set(yield* Fiber.join(follower)).size, runs, lines], [1, 1, []])
  }))

it.effect("G108: With eight processes on a job that always fails, no caller waits for more than three runs", () =>
  Effect.gen(function*() {
    const { id, start } = yield* setup
    const waits: Array<Array<number>> = []
    for (const { dlock } of yield* Effect.replicateEffect(start, 8)) {
      const own: Array<number> = []
      waits.push(own)
      yield* Effect.forkChild(Effect.forever(Effect.gen(function*() {
        const startedAt = yield* Clock.currentTimeMillis
        assert.strictEqual(yield* Effect.flip(dlock.fanout(id, Effect.delay(Effect.fail(down), 100), local)), down)
        own.push((yield* Clock.currentTimeMillis) - startedAt)
      })))
    }
    yield* Effect.replicateEffect(elapse(100), 12)
    for (const own of waits) assert.isAtLeast(own.length, 4)
    assert.isAtMost(Math.max(...waits.flat()), 300)
  }))

it.effect("G97, R75: `maxRun` ends a private run, whose error and log line have the caller's id", () =>
  Effect.gen(function*() {
    const { a, b, id, lines } = yield* setup
    const { follower } = yield* failFor({ a, id }, down, b.fanout(id, Effect.never, { ...local, maxRun: 1_000 }))
    yield* elapse(1_000)
    assert.deepInclude(yield* Effect.flip(Fiber.join(follower)), { id, reason: "Interrupted" })
    assert.include(lines.join(), `"${id}" exceeded`)
  }))

for (const [linger, logged] of [[500, 0], [2_000, 1]] as const) {
  it.effect(`G94, R75: A private run lingers for ${linger} ms, and a failure in that time is logged`, () =>
    Effect.gen(function*() {
      const { a, b, id, lines } = yield* setup
      const call = b.fanout(id, Effect.delay(Effect.fail(limited), 1_000), { ...local, linger })
      const { follower } = yield* failFor({ a, id }, down, call)
      yield* Effect.all([runForkedFibers, Fiber.interrupt(follower), elapse(600), elapse(600)])
      assert.lengthOf(lines.filter((line) => line.includes(id) && line.includes("HTTP 429")), logged)
    }))
}

it.effect("G26, R75: Closing the layer stops a private run", () =>
  Effect.gen(function*() {
    const [{ a, id, start }, scope] = [yield* setup, yield* Scope.make()]
    const { dlock } = yield* Scope.provide(start, scope)
    let hasStopped = false
    const job = Effect.ensuring(Effect.never, Effect.sync(() => hasStopped = true))
    const { follower } = yield* failFor({ a, id }, down, Effect.flip(dlock.fanout(id, job, local)))
    yield* Effect.andThen(runForkedFibers, Scope.close(scope, Exit.void))
    assert.isTrue(hasStopped)
    assert.instanceOf(yield* Fiber.join(follower), Dlock.BackendError)
  }))

it.effect("R61, R75: A private run cannot wait for its own id, or for the lock of its caller", () =>
  Effect.gen(function*() {
    const { a, b, id } = yield* setup
    const calls: Record<string, Effect.Effect<void, unknown>> = {
      Abandoned: b.fanout(id, b.fanout(id, Effect.void, local), local),
      Reentrant: b.withLock(b.fanout(id, b.withLock(Effect.void, "k"), local), "k")
    }
    for (const [reason, call] of Object.entries(calls)) {
      const { follower } = yield* failFor({ a, id }, down, Effect.flip(call))
      assert.propertyVal(yield* Fiber.join(follower), "reason", reason)
    }
  }))

it.effect("R75: A caller without the option gets a plain object or the usual reason, and runs nothing", () =>
  Effect.gen(function*() {
    const { a, b, id } = yield* setup
    const cases = [[1, { _tag: "Down" }], [/x/, { reason: "Encode" }], ["x".repeat(2e6), {
      reason: "TooLarge"
    }]] as const
    for (const [detail, expected] of cases) {
      const { follower } = yield* failFor({ a, id }, new Down({ detail }), Effect.flip(b.fanout(id, Effect.void)))
      assert.deepInclude<object>(yield* Fiber.join(follower), expected)
    }
  }))

it.effect("R75: A shared failure that the caller's own schema rejects is local too, and a defect is not", () =>
  Effect.gen(function*() {
    const { a, b, id } = yield* setup
    const call = on(b)(Dlock.fanout(id, Effect.succeed("own"), { ...local, schema: { error: NotFound } }))
    assert.strictEqual(yield* Fiber.join((yield* failFor({ a, id }, "other", call)).follower), "own")
    const dies = (job: Effect.Effect<never, unknown>) => Effect.sandbox(a.fanout(id, Effect.orDie(job), local))
    const { follower } = yield* failFor({ a, id }, "bug", defectOf(call), dies)
    assert.strictEqual(yield* Fiber.join(follower), "bug")
  }))

it.effect("A local error that no caller gets is logged", () =>
  Effect.gen(function*() {
    const { a, b, id, lines } = yield* setup
    const leader = yield* Effect.forkChild(a.fanout(id, Effect.delay(Effect.fail(limited), 1_000), local))
    const follower = yield* Effect.andThen(
      runForkedFibers,
      Effect.forkChild(b.fanout(id, Effect.succeed("own"), local))
    )
    yield* Effect.all([runForkedFibers, Fiber.interrupt(leader), elapse(1_000)])
    assert.strictEqual(yield* Fiber.join(follower), "own")
    assert.include(lines.join(), "HTTP 429")
  }))

for (
  const schema of [undefined, { success: Schema.Void, error: Schema.Any }, { success: Schema.Void, error: NotFound }]
) {
  it.effect(`A replaced error is logged once, and \`Encode\` names both options, with ${schema?.error.ast._tag}`, () =>
    Effect.gen(function*() {
      const { a, id, lines } = yield* setup
      const call = Effect.flip(a.fanout(id, Effect.fail(limited), { schema }))
      assert.match((yield* Effect.andThen(call, call)).message, /`schema.*`localErrors: true`/)
      yield* runForkedFibers
      assert.lengthOf(lines, 1)
      assert.match(lines.join(), /cannot be stored.*HTTP 429/s)
      assert.notInclude(lines.join(), "SECRET")
    }))
}

it.effect("An error with `cause: Schema.Unknown` arrives as its class, without the fields of its cause", () =>
  Effect.gen(function*() {
    class Failed extends Schema.TaggedError<Failed>()("Failed", { cause: Schema.Unknown }) {}
    const [{ a, id }, original] = [yield* setup, new Failed({ cause: limited })]
    const error = yield* Effect.flip(on(a)(Dlock.fanout(id, Effect.fail(original), { schema: { error: Failed } })))
    assert.instanceOf(error, Failed)
    assert.deepStrictEqual(error.cause, { name: "Error", message: "HTTP 429" })
    assert.strictEqual(original.cause, limited)
    const response = { token: "SECRET", toJSON: () => ({ status: 401, headers: { authorization: "SECRET" } }) }
    const cause = new Error("outer", { cause: response })
    const nested = Dlock.fanout(id, Effect.fail(new Failed({ cause })), { schema: { error: Failed } })
    assert.deepPropertyVal((yield* Effect.flip(on(a)(nested))).cause, "cause", { status: 401 })
  }))

it.effect("An error that is too large is logged in part", () =>
  Effect.gen(function*() {
    const lengths: Array<number> = []
    const logging = TestEdition.loggedTo(({ cause }) => void lengths.push(/x{100,}/.exec(cause)?.[0].length ?? 0))
    const { a, id } = yield* logging(twoProcesses(memory))
    yield* Effect.andThen(Effect.flip(a.fanout(id, Effect.fail(new Error("x".repeat(2e6))))), runForkedFibers)
    assert.deepStrictEqual(lengths, [10_000])
  }))

it.effect("`push` rejects `localErrors`", () =>
  Effect.gen(function*() {
    const { a, id } = yield* setup
    const defect = yield* defectOf(a.push(id, () => Effect.void, local))
    assert.match(String(defect), /^TypeError.*`localErrors`.*Use `fanout`/)
  }))
