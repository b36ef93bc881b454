/** R42 (restart grace): the lease engine takes a grace for an outage, and not for a held key. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type { LockAcquisitionError } from "../../../src/DlockError.js"
import { BackendError } from "../../../src/DlockError.js"
import type { AcquireAnswer, Holder } from "../../../src/internal/port/store.js"
import { commandTimeoutMillis, granted, settleFibers, setup, waiting } from "./fakeStore.js"

const graceMillis = 3_000
const stepMillis = 50

const inGrace = (graceMillis: number): AcquireAnswer => ({ _tag: "InGrace", graceMillis })
const refusedBy = (holder: Holder): AcquireAnswer => ({ _tag: "Refused", blockers: [{ key: "k", holder }] })

/** Gives each request of one call the answer for its time. Returns the result of the call, and when it has asked. */
const run = (options: { waits: boolean; waitMillis?: number }, answerAt: (millis: number) => AcquireAnswer) =>
  Effect.gen(function*() {
    const { acquire, start } = yield* setup
    let isDone = false
    const call = yield* start(options)
    const result = yield* Effect.forkChild(Effect.tap(Effect.result(Fiber.join(call)), () => {
      isDone = true
      return Effect.void
    }))
    const askedAt: Array<number> = []
    for (let millis = 0; millis < 20_000; millis += stepMillis) {
      yield* settleFibers
      for (const { reply } of acquire.calls.splice(0)) {
        askedAt.push(millis)
        reply(answerAt(millis))
        yield* settleFibers
      }
      if (isDone) {
        const ended = yield* Fiber.join(result)
        return { askedAt, endedAt: millis, error: ended._tag === "Failure" ? ended.failure : undefined }
      }
      yield* TestClock.adjust(stepMillis)
    }
    return assert.fail("the call still waits")
  })

const isOutage = (error: BackendError | LockAcquisitionError | undefined): void => {
  assert.instanceOf(error, BackendError)
  assert.deepInclude(error, { reason: "RefusedForNow", outcome: "NotApplied" })
  assert.include(error.message, "`graceAfterRestart`")
}

describe("a call during a grace", () => {
  const thenAnswer = (answer: AcquireAnswer) => (millis: number) =>
    millis < graceMillis ? inGrace(graceMillis - millis) : answer

  it.effect("G117, R42: One that does not queue asks less and less often, and gets the lock as the grace ends", () =>
    Effect.gen(function*() {
      const { askedAt, error } = yield* run({ waits: false }, thenAnswer(granted(7)))
      assert.isUndefined(error)
      assert.deepStrictEqual(askedAt, [0, 50, 150, 350, 750, 1_550, 2_550, graceMillis])
    }))

  it.effect("G117, R42: One that does not queue learns afterwards that another caller holds the lock", () =>
    Effect.gen(function*() {
      const held = refusedBy({ endsMillis: 500, fence: 1, metadata: "other" })
      const { endedAt, error } = yield* run({ waits: false }, thenAnswer(held))
      assert.deepInclude(error, { _tag: "LockAcquisitionError", reason: "Held", holder: "other" })
      assert.strictEqual(endedAt, graceMillis)
    }))

  it.effect("G117, R42: One that does not queue gives up after one grace and a `commandTimeout`", () =>
    Effect.gen(function*() {
      const { endedAt, error } = yield* run({ waits: false }, () => inGrace(graceMillis))
      isOutage(error)
      assert.strictEqual(endedAt, graceMillis + commandTimeoutMillis)
    }))

  for (const waits of [false, true]) {
    it.effect(`G117, R42: One that ${waits ? "queues" : "does not queue"} fails as in an outage when its \`wait\` ends`, () =>
      Effect.gen(function*() {
        const answer = waits ? () => waiting({ holder: undefined, graceMillis }) : thenAnswer(granted(7))
        const { endedAt, error } = yield* run({ waits, waitMillis: 1_000 }, answer)
        isOutage(error)
        assert.strictEqual(endedAt, 1_000)
      }))
  }

  for (const waits of [false, true]) {
    it.effect(`R42: One that ${waits ? "queues" : "does not queue"} asks again immediately if there is none after all, even after its \`wait\``, () =>
      Effect.gen(function*() {
        const { acquire, start } = yield* setup
        const call = yield* start({ waits, waitMillis: 1 })
        yield* TestClock.adjust(stepMillis)
        for (const answer of [inGrace(0), granted(7)]) {
          yield* settleFibers
          acquire.calls.shift()!.reply(answer)
        }
        yield* Fiber.join(call)
      }))
  }
})
