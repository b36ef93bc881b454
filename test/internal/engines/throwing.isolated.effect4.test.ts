/**
 * An observer of a fiber can throw. Effect 4 runs it on the stack of the code that resumes the fiber, which is an engine
 * in the middle of a step. Effect 3 runs it later.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { randomUUID } from "node:crypto"
import { vi } from "vitest"
import * as Dlock from "../../../src/Dlock.js"
import { sharedRedis } from "../../support/needs.js"
import { granted, settleFibers, setup, ttlMillis, waiting } from "../lease/fakeStore.js"

/** The errors that were thrown outside of the engine. */
const thrown = Effect.acquireRelease(
  Effect.sync(() => {
    const errors: Array<unknown> = []
    const { queueMicrotask } = globalThis
    const spy = vi.spyOn(globalThis, "queueMicrotask").mockImplementation((task) =>
      queueMicrotask(() => {
        try {
          task()
        } catch (error) {
          errors.push(error)
        }
      })
    )
    return { errors, spy }
  }),
  ({ spy }) => Effect.sync(() => spy.mockRestore())
)

const failure = new Error("in a callback of the caller's")

const throwAtEnd = (fiber: Fiber.Fiber<unknown, unknown>) =>
  Effect.sync(() =>
    fiber.addObserver(() => {
      throw failure
    })
  )

describe("an observer that throws", () => {
  it.effect("An observer that throws at the end of a wait does not stop the renewals of other leases", () =>
    Effect.gen(function*() {
      const { errors } = yield* thrown
      const { acquire, refresh, start } = yield* setup
      yield* start()
      ;(yield* acquire.next).reply(granted(1))
      yield* throwAtEnd(yield* start({ waitMillis: 100 }))
      ;(yield* acquire.next).reply(waiting())
      yield* settleFibers
      yield* TestClock.adjust(100)
      yield* settleFibers
      assert.deepStrictEqual(errors, [failure])
      yield* TestClock.adjust(ttlMillis / 2)
      assert.lengthOf((yield* refresh.next).input.items, 1)
    }))

  it.effect("An observer that throws at a grant does not keep messages from other callers", () =>
    Effect.gen(function*() {
      const { errors } = yield* thrown
      const { acquire, send, start } = yield* setup
      const first = yield* start()
      yield* throwAtEnd(first)
      const second = yield* start()
      for (const fence of [101, 102]) {
        const asked = yield* acquire.next
        asked.reply(waiting())
        yield* settleFibers
        yield* send({ _tag: "Granted", token: asked.input.token, fence })
      }
      yield* Effect.orDie(Fiber.join(second))
      assert.deepStrictEqual(errors, [failure])
    }))

  it.effect("An observer that throws at an outcome does not keep the outcome from other callers", () =>
    Effect.gen(function*() {
      const { errors } = yield* thrown
      const call = Effect.forkChild(Dlock.fanout("id", Effect.as(Effect.sleep(1_000), "done")))
      yield* throwAtEnd(yield* call)
      const second = yield* call
      yield* settleFibers
      yield* TestClock.adjust(1_000)
      assert.strictEqual(yield* Fiber.join(second), "done")
      assert.deepStrictEqual(errors, [failure])
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.live("An observer that throws does not stop the other callers of its batch from getting their answers", () =>
    Effect.gen(function*() {
      const { errors } = yield* thrown
      yield* Effect.scoped(Dlock.once("first"))
      const call = (key: string) => Effect.forkChild(Dlock.once(key), { startImmediately: true })
      yield* throwAtEnd(yield* call("a"))
      assert.strictEqual((yield* Fiber.join(yield* call("b"))).key, "b")
      yield* Effect.yieldNow
      assert.deepStrictEqual(errors, [failure])
    }).pipe(Effect.scoped, Effect.provide(Dlock.layerRedis({ ...sharedRedis(), prefix: randomUUID() }))))
})
