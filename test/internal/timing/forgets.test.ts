/** R92 (repeated forgets): which calls are repeated, and how many. test/api/fanout/failedForget.test.ts has their effect. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { BackendError } from "../../../src/DlockError.js"
import { makeFork } from "../../../src/internal/runtime/fibers.js"
import { Forgets } from "../../../src/internal/timing/forgets.js"
import { makeRetryQueue } from "../../../src/internal/timing/retryQueue.js"
import { test } from "../../support/virtualProcesses.js"

const setUp = Effect.gen(function*() {
  const lines: Array<string> = []
  const logged = TestEdition.loggedTo(({ message }) => void lines.push(String(message)))
  const redis = { failure: "Unreachable" as BackendError["reason"] | undefined, attempts: 0, now: 0 }
  const confirmed: Array<readonly [string, number | undefined]> = []
  const forget = (id: string, calledAt?: number) =>
    Effect.suspend(() => {
      const { failure: reason } = redis
      redis.attempts++
      if (reason === undefined) return Effect.sync(() => void confirmed.push([id, calledAt]))
      return Effect.fail(new BackendError({ operation: "forget", reason, outcome: "Unknown", cause: "down" }))
    })
  const background = { fork: yield* logged(makeFork), retries: yield* makeRetryQueue, now: () => redis.now }
  const forgets = new Forgets({ forget }, background)
  const retryWith = (failure: typeof redis.failure) =>
    Effect.andThen(Effect.sync(() => redis.failure = failure), Effect.sleep(2_000))
  return { forget: (id: string) => Effect.exit(forgets.forget(id)), redis, confirmed, lines, retryWith }
})

test("R92: A call that succeeds is sent once, without a time", () =>
  Effect.gen(function*() {
    const { confirmed, forget, retryWith } = yield* setUp
    yield* Effect.all([retryWith(undefined), forget("id"), retryWith(undefined)])
    assert.deepStrictEqual(confirmed, [["id", undefined]])
  }))

test("R92: The failed calls of an id share one repeat, with the time of the latest", () =>
  Effect.gen(function*() {
    const { confirmed, forget, redis, retryWith } = yield* setUp
    for (const now of [1, 2, 3]) {
      redis.now = now
      yield* forget("id")
    }
    yield* Effect.all([retryWith("RefusedForNow"), retryWith(undefined), retryWith(undefined)])
    assert.deepStrictEqual(confirmed, [["id", 3]])
  }))

test("R92: A refused call is not repeated, and a refused repeat ends with a warning", () =>
  Effect.gen(function*() {
    const { confirmed, forget, lines, redis, retryWith } = yield* setUp
    yield* Effect.all([retryWith("Refused"), forget("first"), retryWith("Unreachable")])
    assert.deepStrictEqual([redis.attempts, lines], [1, []])
    yield* Effect.all([forget("second"), retryWith("Refused"), retryWith(undefined)])
    assert.deepStrictEqual([confirmed.length, lines.length], [0, 1])
    assert.include(lines[0], "is not repeated, because Redis has refused it: \"second\"")
  }))

test("R92: It keeps the latest 10,000 ids, and warns once of the others", () =>
  Effect.gen(function*() {
    const { confirmed, forget, lines, retryWith } = yield* setUp
    for (let id = 0; id < 10_050; id++) yield* forget(`id ${id}`)
    yield* retryWith(undefined)
    assert.deepStrictEqual([confirmed.length, lines.length], [10_000, 1])
    assert.include(lines[0], "because 10000 later ones are waiting for Redis: \"id 0\"")
    assert.isTrue(confirmed.some(([id]) => id === "id 10049"))
  }))

test("R92: Closing warns of the repeats that it drops", () =>
  Effect.gen(function*() {
    const { lines } = yield* Effect.scoped(Effect.tap(setUp, ({ forget }) => Effect.all([forget("a"), forget("b")])))
    assert.lengthOf(lines, 1)
    assert.include(lines[0], "is not repeated, because the library has closed")
  }))
