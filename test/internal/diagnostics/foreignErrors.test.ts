/** What logs and spans show of the errors of other code. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { inspect } from "node:util"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { redact } from "../../../src/internal/diagnostics/foreignErrors.js"
import { until } from "../../support/until.js"

/** Like the error of an HTTP client. */
const clientError = () => {
  const request = { headers: { authorization: "Bearer s3cret" } }
  const cause = Object.assign(new Error("socket hang up"), { code: "ECONNRESET", request })
  return Object.assign(new Error("canceled", { cause }), { name: "CanceledError", reason: "s3cret", request })
}

const deeply = (value: unknown): string => inspect(value, { depth: 20, showHidden: true, customInspect: false })

describe("a redacted error", () => {
  it("has the name, message, code and stack of the error and of its causes", () => {
    const error = clientError()
    assert.deepStrictEqual(JSON.parse(JSON.stringify(redact(error))), {
      name: "CanceledError",
      message: "canceled",
      stack: error.stack,
      cause: { name: "Error", message: "socket hang up", code: "ECONNRESET", stack: Object(error.cause).stack }
    })
  })

  it("has nothing else, whatever was thrown", () => {
    const cyclic = clientError()
    cyclic.cause = cyclic
    const throwing = Object.defineProperty(clientError(), "code", { get: () => assert.fail() })
    const others = [{ _tag: "Denied", token: "s3cret" }, { message: ["s3cret"], code: ["s3cret"] }, ["s3cret"]]
    for (const thrown of [cyclic, throwing, new AggregateError([clientError()]), ...others]) {
      assert.notInclude(deeply(redact(thrown)), "s3cret")
    }
  })
})

/** Runs an effect until it has logged the line. Checks all that a logger or a tracer gets. */
const assertRedacted = (line: string, effect: Effect.Effect<unknown, unknown, Dlock.Dlock>) =>
  Effect.gen(function*() {
    const [logged, traced]: [Array<string>, Array<string>] = [[], []]
    const fiber = yield* Effect.andThen(Effect.exit(effect), Effect.never).pipe(
      Effect.provide(Dlock.layerMemory),
      TestEdition.loggedTo((one) => logged.push(deeply(one))),
      TestEdition.traced(({ attributes, exit }) =>
        traced.push(deeply(attributes), Exit.isFailure(exit) ? deeply(Cause.prettyErrors(exit.cause)) : deeply(exit))
      ),
      Effect.forkChild
    )
    yield* until(() => logged.some((one) => one.includes(line)))
    yield* Fiber.interrupt(fiber)
    assert.include(logged.find((one) => one.includes(line)), "canceled")
    assert.isNotEmpty(traced)
    assert.notInclude([...logged, ...traced].join(), "s3cret")
  })

/** Calls `DlockPromise` with the service, the logger and the tracer of the fiber. */
const promised = (call: (locks: DlockPromise.Instance, takeAway: () => Promise<unknown>) => Promise<unknown>) =>
  Effect.flatMap(Dlock.Dlock, (dlock) =>
    Effect.flatMap(TestEdition.layerOfFiber, (layer) => {
      const locks = DlockPromise.make(Layer.merge(layer, Layer.succeed(Dlock.Dlock, dlock)))
      const takeAway = () => Effect.runPromise(dlock.forceRelease("k"))
      return Effect.promise(() => call(locks, takeAway).finally(locks.close))
    }))

const throwsOnAbort = (signal: AbortSignal) =>
  new Promise((_, reject) => signal.addEventListener("abort", () => reject(clientError())))

describe("logs and spans", () => {
  it.effect("hide the fields of what a singleton fails with after a loss", () => {
    let runs = 0
    const first = Effect.andThen(Dlock.forceRelease("k"), Effect.never).pipe(
      Effect.onInterrupt(() => Effect.die(clientError()))
    )
    return assertRedacted("singleton failed", Dlock.singleton("k", Effect.suspend(() => runs++ ? Effect.void : first)))
  })

  it.effect("hide the fields of what a callback of `push` dies with", () =>
    assertRedacted("callback", Effect.scoped(Dlock.push<number, never, never>("k", () => Effect.die(clientError())))))

  it.effect("hide the fields of what a function `keep` throws", () => {
    const keep = () => {
      throw clientError()
    }
    return assertRedacted("not cached", Dlock.fanout("k", Effect.succeed(1), { keep }))
  })

  it.effect("hide the fields of the failure of a refresh", () => {
    const options = { keep: 100, stale: 10_000 }
    const failure = { _tag: "Denied", message: "canceled", token: "s3cret" }
    return assertRedacted(
      "refresh",
      Dlock.fanout("k", Effect.succeed(1), options).pipe(
        Effect.andThen(TestClock.adjust(2_000)),
        Effect.andThen(Dlock.fanout("k", Effect.fail(failure), options))
      )
    )
  })

  it.effect("hide the fields of what a promise job throws after a loss", () =>
    assertRedacted(
      "A job threw",
      promised((locks, takeAway) =>
        locks.withLock("k", ({ signal }) => Promise.all([throwsOnAbort(signal), takeAway()]))
      )
    ))

  it.effect("hide the fields of what the promise job of a singleton throws after a loss", () => {
    let runs = 0
    return assertRedacted(
      "singleton failed",
      promised((locks, takeAway) =>
        locks.singleton("k", async ({ signal }) => runs++ || Promise.all([throwsOnAbort(signal), takeAway()]))
      )
    )
  })
})

it.effect("The caller of a traced call gets the whole error", () =>
  Effect.gen(function*() {
    const error = { _tag: "Denied", token: "s3cret" }
    const got = yield* Effect.flip(Dlock.withLock(Effect.fail(error), "k"))
    assert.deepStrictEqual({ ...got }, error)
  }).pipe(Effect.provide(Dlock.layerMemory), TestEdition.traced(() => {})))
