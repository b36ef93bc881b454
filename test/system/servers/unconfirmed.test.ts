/** The effects of a call that replicas did not confirm, and what its error says about them. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Dlock } from "../../../src/index.js"
import { nothingUnhandled, serve, test } from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import { waitFor } from "../../support/until.js"
import { ask, replicated } from "./topologies.js"

describe("a call that replicas do not confirm", () => {
  const setup = Effect.gen(function*() {
    yield* nothingUnhandled
    const { primary, replicas: [replica] } = yield* replicated()
    const confirmed = ask(primary, (client) =>
      waitFor(async () => {
        await client.set("any", "", "PX", 1)
        return client.wait(1, 100)
      }, 10_000))
    yield* confirmed
    const options = { ttl: longTtl, replicas: { count: 1, timeout: 300 } }
    const { dlock } = yield* serve(primary.url, options)
    const unconfirmed = <A, E, R>(call: Effect.Effect<A, E, R>, means: string) =>
      Effect.gen(function*() {
        replica!.freeze()
        const error = yield* Effect.flip(call)
        replica!.thaw()
        yield* confirmed
        assert(error instanceof Dlock.BackendError)
        assert.strictEqual(`${error.reason} ${error.outcome}`, "Unconfirmed Unknown")
        assert.include(error.message, means)
      })
    return { dlock, unconfirmed }
  })

  test("The error of an unconfirmed `once` or `extend` does not claim that nothing changed", () =>
    Effect.gen(function*() {
      const { dlock, unconfirmed } = yield* setup
      yield* unconfirmed(Effect.scoped(dlock.once("k")), "released in the background")
      const lock = yield* dlock.lock("k")
      yield* unconfirmed(lock.extend(), "may have run")
      yield* lock.check
    }))

  test("An unconfirmed `downgrade` warns that others may have entered, and can be repeated", () =>
    Effect.gen(function*() {
      const { dlock, unconfirmed } = yield* setup
      const ledger = yield* dlock.readWriteLock("ledger")
      const writer = yield* ledger.write
      yield* unconfirmed(writer.downgrade, "so others may have entered")
      assert.isUndefined((yield* dlock.inspect("ledger", "readWriteLock")).writer)
      yield* writer.downgrade
    }))

  test("An unconfirmed `handOver` leaves the lock held, and can be repeated", () =>
    Effect.gen(function*() {
      const { dlock, unconfirmed } = yield* setup
      const fence = yield* Effect.scoped(Effect.gen(function*() {
        const lock = yield* dlock.lock("k")
        yield* unconfirmed(lock.handOver, "so the lock is still held")
        yield* lock.check
        return lock.fencingToken
      }))
      // The scope has released the lock.
      const next = yield* dlock.once("k")
      assert.isAbove(next.fencingToken, fence)
      const adopted = yield* dlock.adopt(yield* next.handOver)
      yield* adopted.check
    }))

  test("An unconfirmed `adopt` warns that the ticket may be used up, and leaves the lock free", () =>
    Effect.gen(function*() {
      const { dlock, unconfirmed } = yield* setup
      const ticket = yield* Effect.flatMap(dlock.lock("k"), (lock) => lock.handOver)
      yield* unconfirmed(Effect.scoped(dlock.adopt(ticket)), "so the ticket may be used up")
      yield* Effect.scoped(dlock.lock("k", { wait: 1_000 }))
    }))
})
