/** Keys that stay reserved after their release: those of a singleton with `hold`, and of a lock that is handed over. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../src/DlockError.js"
import * as LockOptions from "../../../src/internal/api/options/lock.js"
import * as Singleton from "../../../src/internal/api/singleton/singleton.js"
import { releaseForTicket } from "../../../src/internal/lease/reservations.js"
import type { Leader, Options as StandOptions } from "../../../src/Singleton.js"
import { granted, holding, settleFibers, setup, ttlMillis } from "./fakeStore.js"

const hold = 4 * ttlMillis
const left = (was: "Holder" | "Absent") => [{ _tag: "Left" as const, was }]
const heldFor = (remainingMillis: number) => [{ _tag: "Held" as const, remainingMillis, fence: 7 }]

/** Starts singletons. Their job ends when the test says so. */
const standing = Effect.gen(function*() {
  const hands = yield* setup
  const defaults = LockOptions.decode(undefined, { ttlMillis, delayMillis: 0 })
  const ends = yield* Deferred.make<string>()
  let runs = 0
  const job = Effect.andThen(Effect.sync(() => runs++), Deferred.await(ends))
  const stand = (options: StandOptions) =>
    Effect.forkChild(Singleton.run({ engine: hands.engine, realm: hands.store, defaults }, "k", job, options))
  return { ...hands, stand, ends, runs: () => runs }
})

/** A singleton whose job runs. */
const running = Effect.gen(function*() {
  const hands = yield* standing
  const fiber = yield* hands.stand({ hold })
  const asked = yield* hands.acquire.next
  asked.reply(granted(7))
  ;(yield* hands.refresh.next).reply(heldFor(hold))
  yield* settleFibers
  assert.strictEqual(hands.runs(), 1)
  return { ...hands, fiber, token: asked.input.token }
})

describe("a lock that is handed over", () => {
  const handingOver = Effect.flatMap(holding, (hands) =>
    Effect.map(
      Effect.forkChild(Effect.exit(releaseForTicket(hands.engine, hands.lease))),
      (ending) => ({ ...hands, ending })
    ))
  const error = new BackendError({ operation: "leave", reason: "Unconfirmed", outcome: "Unknown", cause: "frozen" })
  const unconfirmed = { _tag: "Failed", error } as const

  it.effect("R50: A lock that is handed over is reserved for a whole ttl, and not renewed any more", () =>
    Effect.gen(function*() {
      const { ending, leave, refresh } = yield* handingOver
      ;(yield* refresh.next).reply(heldFor(ttlMillis))
      const given = yield* leave.next
      assert.strictEqual(given.input[0]?.reserveMillis, ttlMillis)
      given.reply(left("Holder"))
      assert.isTrue(Exit.isSuccess(yield* Fiber.join(ending)))
      yield* TestClock.adjust(ttlMillis / 2)
      assert.strictEqual(refresh.calls.length, 0)
    }))

  for (const how of ["fails", "is not confirmed by replicas"]) {
    it.effect(`R49, R50: A lock stays held if the command that reserves it ${how}`, () =>
      Effect.gen(function*() {
        const { ending, engine, lease, leave, refresh } = yield* handingOver
        const asked = yield* refresh.next
        if (how === "fails") asked.fail()
        else asked.reply([unconfirmed])
        assert.include(String(yield* Fiber.join(ending)), "so the lock is still held")
        assert.isAbove(yield* engine.remaining(lease), 0)
        assert.deepStrictEqual(leave.calls, [])
      }))

    it.effect(`R49, R50: A lock is released for good, without a ticket, if its last leave ${how}`, () =>
      Effect.gen(function*() {
        const { ending, leave, refresh } = yield* handingOver
        ;(yield* refresh.next).reply(heldFor(ttlMillis))
        const asked = yield* leave.next
        if (how === "fails") asked.fail()
        else asked.reply([unconfirmed])
        assert.include(String(yield* Fiber.join(ending)), "so the lock is released, and there is no ticket")
        assert.isUndefined((yield* leave.next).input[0]?.reserveMillis)
      }))
  }
})

describe("a singleton with hold", () => {
  it.effect("G11: A singleton reserves its key for all of `hold` before its job starts, so that no request is needed at the end", () =>
    Effect.gen(function*() {
      const { acquire, refresh, runs, stand } = yield* standing
      yield* stand({ hold })
      ;(yield* acquire.next).reply(granted(7))
      const extension = yield* refresh.next
      assert.strictEqual(extension.input.items[0]?.ttlMillis, hold)
      assert.strictEqual(runs(), 0)
      extension.reply(heldFor(hold))
      yield* settleFibers
      assert.strictEqual(runs(), 1)
    }))

  it.effect("A singleton ends with its job, though another process asks for it while its `leader` reference is busy", () =>
    Effect.gen(function*() {
      const { acquire, ends, leave, runs, send, stand } = yield* standing
      const leader = yield* SubscriptionRef.make<Option.Option<Leader>>(Option.none())
      const fiber = yield* stand({ hold: 0, leader })
      const asked = yield* acquire.next
      asked.reply(granted(7))
      yield* settleFibers
      const busy = yield* Deferred.make<void>()
      yield* Effect.forkChild(SubscriptionRef.updateEffect(leader, (now) => Effect.as(Deferred.await(busy), now)))
      yield* settleFibers
      yield* Deferred.succeed(ends, "done")
      yield* settleFibers
      yield* send({ _tag: "Asked", token: asked.input.token, fence: 7 })
      yield* Deferred.succeed(busy, void 0)
      ;(yield* leave.next).reply(left("Holder"))
      assert.strictEqual(yield* Fiber.join(fiber), "done")
      assert.strictEqual(runs(), 1)
    }))

  it.effect("A singleton sends no request for a `hold` that its lease outlasts anyway", () =>
    Effect.gen(function*() {
      const { acquire, refresh, runs, stand } = yield* standing
      yield* stand({ hold: ttlMillis / 2 })
      ;(yield* acquire.next).reply(granted(7))
      yield* settleFibers
      assert.deepStrictEqual([runs(), refresh.calls.length], [1, 0])
    }))

  for (const wait of [undefined, 0]) {
    it.effect(`A singleton does not start its job if it cannot reserve its key, and tries again unless its \`wait\` is 0: ${wait}`, () =>
      Effect.gen(function*() {
        const { acquire, leave, refresh, runs, stand } = yield* standing
        const fiber = yield* stand({ hold, ...(wait === undefined ? {} : { wait }) })
        const first = yield* acquire.next
        first.reply(granted(7))
        ;(yield* refresh.next).fail()
        const given = yield* leave.next
        assert.deepStrictEqual(given.input.map(({ reserveMillis, token }) => [token, reserveMillis]), [
          [first.input.token, undefined]
        ])
        given.reply(left("Holder"))
        yield* Effect.andThen(settleFibers, TestClock.adjust(1_000))
        if (wait === 0) assert.strictEqual((yield* Effect.flip(Fiber.join(fiber)))._tag, "BackendError")
        else assert.notStrictEqual((yield* acquire.next).input.token, first.input.token)
        assert.strictEqual(runs(), 0)
      }))
  }

  it.effect("G58: A singleton fails if its lease ends each time before its key is reserved", () =>
    Effect.gen(function*() {
      const { acquire, refresh, runs, stand } = yield* standing
      const fiber = yield* stand({ hold, wait: 0 })
      for (let at = 0; at < 10; at++) {
        yield* settleFibers
        for (const { reply } of acquire.calls.splice(0)) reply(granted(7))
        yield* Effect.andThen(settleFibers, TestClock.adjust(ttlMillis))
        for (const { reply } of refresh.calls.splice(0)) reply(heldFor(hold))
      }
      assert.isTrue(Option.isSome(yield* TestEdition.poll(fiber)))
      assert.include(String(yield* Effect.flip(Fiber.join(fiber))), "`ttl` (9s) is shorter than")
      assert.strictEqual(runs(), 0)
    }))

  it.effect("G11: A singleton leaves its key reserved for the rest of `hold`, also when the leave is repeated", () =>
    Effect.gen(function*() {
      const { ends, fiber, leave, token } = yield* running
      yield* TestClock.adjust(1_000)
      yield* Deferred.succeed(ends, "done")
      const first = yield* leave.next
      assert.deepStrictEqual(first.input, [{ target: first.input[0]!.target, token, reserveMillis: hold - 1_000 }])
      first.fail()
      yield* Effect.andThen(settleFibers, TestClock.adjust(100))
      const second = yield* leave.next
      assert.strictEqual(second.input[0]?.reserveMillis, hold - 1_100)
      second.reply(left("Holder"))
      assert.strictEqual(yield* Fiber.join(fiber), "done")
    }))

  it.effect("G11: A process settles a reserved key when its time has passed, because waiters know a later end", () =>
    Effect.gen(function*() {
      const { ends, leave, refresh } = yield* running
      yield* Deferred.succeed(ends, "done")
      const given = yield* leave.next
      given.reply(left("Holder"))
      yield* Effect.andThen(settleFibers, TestClock.adjust(hold))
      assert.strictEqual(refresh.calls.length, 0)
      yield* Effect.andThen(TestClock.adjust(1), settleFibers)
      assert.deepStrictEqual((yield* refresh.next).input.also, [given.input[0]!.target])
    }))

  it.effect("G11: A singleton whose job outlasts `hold` releases its key", () =>
    Effect.gen(function*() {
      const { ends, leave, refresh } = yield* running
      for (let at = 0; at < hold; at += ttlMillis / 3) {
        yield* TestClock.adjust(ttlMillis / 3)
        ;(yield* refresh.next).reply(heldFor(Math.max(ttlMillis, hold - at)))
        yield* settleFibers
      }
      yield* Deferred.succeed(ends, "done")
      assert.strictEqual((yield* leave.next).input[0]?.reserveMillis, undefined)
    }))

  for (const when of ["while its job runs", "and its leave is under way"]) {
    it.effect(`G11: A singleton releases its key when another process asks for it ${when}`, () =>
      Effect.gen(function*() {
        const { ends, leave, send, token } = yield* running
        const ask = send({ _tag: "Asked", token, fence: 7 })
        if (when === "while its job runs") {
          yield* ask
        } else {
          // The server sent the message before it carried out the leave.
          yield* Deferred.succeed(ends, "done")
          ;(yield* leave.next).reply(left("Holder"))
          yield* Effect.andThen(settleFibers, ask)
        }
        const given = yield* leave.next
        assert.deepStrictEqual(given.input.map(({ reserveMillis, token }) => [token, reserveMillis]), [[
          token,
          undefined
        ]])
        // A second request changes nothing.
        yield* Effect.andThen(ask, settleFibers)
        assert.strictEqual(leave.calls.length, 0)
      }))
  }

  it.effect("G11: A singleton leaves its key reserved when its layer closes during its job", () =>
    Effect.gen(function*() {
      const { engine, fiber, leave, token } = yield* running
      engine.close()
      const given = yield* leave.next
      assert.deepStrictEqual(given.input.map(({ reserveMillis, token }) => [token, reserveMillis]), [[token, hold]])
      assert.isTrue(Exit.isFailure(yield* Fiber.await(fiber)))
    }))

  it.effect("G11: A singleton leaves its key reserved when it is interrupted", () =>
    Effect.gen(function*() {
      const { fiber, leave } = yield* running
      const interruption = yield* Effect.forkChild(Fiber.interrupt(fiber))
      const given = yield* leave.next
      assert.strictEqual(given.input[0]?.reserveMillis, hold)
      given.reply(left("Holder"))
      yield* Fiber.join(interruption)
    }))
})
