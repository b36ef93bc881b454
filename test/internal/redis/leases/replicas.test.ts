/** What replicas have confirmed: answers of this store say it, and messages do not. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../../src/DlockError.js"
import type { Stores } from "../../../../src/internal/port/stores.js"
import * as ConfirmedStore from "../../../../src/internal/redis/leases/replicas.js"
import { heldFor, holding, left, settleFibers, setup, ttlMillis, waiting, wasHeld } from "../../lease/fakeStore.js"

const confirming = Effect.tap(setup, ({ store }) => Effect.sync(() => Object.assign(store, { confirms: true })))

const unconfirmed = {
  _tag: "Failed" as const,
  error: new BackendError({ operation: "refresh", reason: "Unconfirmed", outcome: "Unknown", cause: "frozen" })
}

describe("a process that waits for confirmations by replicas", () => {
  it.effect("R49: A process asks the server about a grant that a message announced before it relies on it", () =>
    Effect.gen(function*() {
      const { acquire, engine, refresh, send, start } = yield* confirming
      const fiber = yield* start()
      const { input: { token }, reply } = yield* acquire.next
      // One message overtakes the answer, and one comes after it.
      yield* send({ _tag: "Granted", token, fence: 101 })
      reply(waiting())
      yield* refresh.next
      yield* TestClock.adjust(1_000)
      yield* send({ _tag: "Granted", token, fence: 101 })
      const asked = yield* refresh.next
      assert.strictEqual((yield* TestEdition.poll(fiber))._tag, "None")
      yield* TestClock.adjust(500)
      asked.reply([{ _tag: "Held", remainingMillis: ttlMillis, fence: 101 }])
      const lease = yield* Effect.orDie(Fiber.join(fiber))
      assert.approximately(yield* left(engine, lease), 0.99 * ttlMillis - 2 - 500, 1)
    }))

  it.effect("R49: A caller learns that the replicas do not confirm its lowered permits", () =>
    Effect.gen(function*() {
      const { engine, lease, lower } = yield* holding
      const lowered = yield* Effect.forkChild(Effect.flip(engine.lower(lease, 1)))
      ;(yield* lower.next).reply(unconfirmed)
      const error = yield* Fiber.join(lowered)
      assert.deepInclude(error, { reason: "Unconfirmed", outcome: "Unknown" })
      assert.include(error.message, "frozen, so others may have entered")
      assert.isAbove(yield* left(engine, lease), 0)
    }))

  it.effect("R51: Answers that need no confirmation do not wait for that of a lease in their batch", () =>
    Effect.gen(function*() {
      const { refresh, store } = yield* confirming
      // SAFETY: nothing else of it is used here.
      const confirmed = ConfirmedStore.make(store as Stores, { confirm: () => Effect.never }, ({ key }) => key)
      const items = ["held", "waits", "lost"].map((key) => (
        { target: { kind: "lock", key }, token: key, ttlMillis, livenessMillis: ttlMillis } as const
      ))
      let early: ReadonlyArray<string | undefined> = []
      yield* Effect.forkChild(
        confirmed.refresh({ items, subscribed: true, onEarly: (all) => early = all.map((one) => one?._tag) })
      )
      ;(yield* refresh.next).reply([heldFor(), waiting(), { _tag: "Gone" }])
      yield* settleFibers
      assert.deepStrictEqual(early, [undefined, "Waiting", "Gone"])
    }))

  it.effect("R49: Replicas must confirm a leave that reserves its key, as for a ticket, and no other leave", () =>
    Effect.gen(function*() {
      const { leave, store } = yield* confirming
      const asked: Array<string> = []
      const confirmer = {
        confirm: (operation: string, key: string) => {
          asked.push(`${operation} ${key}`)
          return Effect.fail(unconfirmed.error)
        }
      }
      // SAFETY: nothing else of it is used here.
      const confirmed = ConfirmedStore.make(store as Stores, confirmer, ({ key }) => key)
      const items = ["ended", "kept", "lost"].map((key, i) => (
        { target: { kind: "lock", key }, token: key, reserveMillis: 1_000 * i } as const
      ))
      const leaving = yield* Effect.forkChild(confirmed.leave(items))
      ;(yield* leave.next).reply([wasHeld, wasHeld, { _tag: "Left", was: "Absent" }])
      const answer = yield* Fiber.join(leaving)
      assert.deepStrictEqual(answer, [wasHeld, unconfirmed, { _tag: "Left", was: "Absent" }])
      assert.deepStrictEqual(asked, ["leave kept"])
    }))
})
