/** G39, R38: a result over `maxPayloadBytes` stays in the process of its job. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type { Dlock } from "../../../src/index.js"
import { memory } from "../../support/processes.js"
import { runForkedFibers } from "../../support/until.js"
import { twoProcesses } from "./localErrors.suite.js"

const large = "x".repeat(200)
const options = { keep: 1_000, maxPayloadBytes: 100 }

const elapse = (millis: number) => Effect.all([runForkedFibers, TestClock.adjust(millis), runForkedFibers])

const setup = Effect.suspend(() => {
  const lines: Array<string> = []
  const logging = TestEdition.loggedTo(({ message }) => void lines.push(String(message)))
  return Effect.map(logging(twoProcesses(memory)), (processes) => ({ ...processes, lines }))
})

const assertOneLine = (lines: ReadonlyArray<string>, id: string) => {
  assert.lengthOf(lines, 1)
  assert.include(lines[0], `"${id}" returned more than \`maxPayloadBytes\``)
}

it.effect("G39: The callers in the job's process get it uncached, the others fail, and the log names the option", () =>
  Effect.gen(function*() {
    const { a, b, id, lines } = yield* setup
    let runs = 0
    const job = Effect.delay(Effect.sync(() => (runs++, large)), 100)
    const ask = (dlock: Dlock.Service) =>
      Effect.forkChild(Effect.catch(dlock.fanout(id, job, options), (error) => Effect.succeed(error.reason)))
    const callers = yield* Effect.forEach([a, a, b], (dlock) => Effect.tap(ask(dlock), () => elapse(10)))
    yield* elapse(100)
    assert.deepStrictEqual([yield* Effect.forEach(callers, Fiber.join), runs], [[large, large, "TooLarge"], 1])
    assertOneLine(lines, id)
    assert.strictEqual(yield* a.fanout(id, Effect.succeed("small"), options), "small")
  }))

it.effect("G39: A `push` gets its own result", () =>
  Effect.gen(function*() {
    const { a, id, lines } = yield* setup
    const got = yield* Deferred.make<unknown>()
    const { complete } = yield* a.push(id, (exit) => Effect.asVoid(Deferred.succeed(got, exit)), options)
    yield* complete(Exit.succeed(large))
    assert.deepStrictEqual(yield* Deferred.await(got), Exit.succeed(large))
    yield* elapse(10)
    assertOneLine(lines, id)
  }))

it.effect("G39: After such a refresh the stale result stays, and once that has expired, the caller gets the new one", () =>
  Effect.gen(function*() {
    const { a, id, lines } = yield* setup
    const ask = (value: string) => a.fanout(id, Effect.succeed(value), { ...options, stale: 5_000 })
    yield* ask("old")
    const got = yield* Effect.forEach([1_500, 1_500, 5_000], (millis) => Effect.andThen(elapse(millis), ask(large)))
    assert.deepStrictEqual(got, ["old", "old", large])
    assertOneLine(lines, id)
  }))

it.effect("G39: An error that is too large fails the callers in its own process too", () =>
  Effect.gen(function*() {
    const { a, id } = yield* setup
    assert.deepInclude(yield* Effect.flip(a.fanout(id, Effect.die(large), options)), { reason: "TooLarge" })
  }))
