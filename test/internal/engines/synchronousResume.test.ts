/**
 * A fiber of Effect 4 resumes at once, on the stack of the code that resumes it. So an engine completes every state
 * before it resumes a caller. Here callbacks take the place of such fibers, on both editions.
 */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Flights from "../flight/fakeFlights.js"
import { granted, settleFibers, setup, ttlMillis } from "../lease/fakeStore.js"

const take = ({ acquire, start }: Effect.Success<typeof setup>, fence: number) =>
  Effect.gen(function*() {
    const fiber = yield* start()
    ;(yield* acquire.next).reply(granted(fence))
    return yield* Effect.orDie(Fiber.join(fiber))
  })

describe("a callback for the end of a lease", () => {
  it.effect("A callback for the end of a lease runs after the leave was sent, so that its own requests come later", () =>
    Effect.gen(function*() {
      const hands = yield* setup
      const lease = yield* take(hands, 7)
      const sent: Array<number> = []
      hands.engine.watch(lease, () => sent.push(hands.leave.calls.length))
      yield* hands.send({ _tag: "Revoked", token: lease.token, fence: 7 })
      assert.deepStrictEqual(sent, [1])
    }))

  it.effect("R16: A callback for the end of a lease can end another one, which is not refreshed any more", () =>
    Effect.gen(function*() {
      const hands = yield* setup
      const [first, second] = [yield* take(hands, 7), yield* take(hands, 8)]
      // The second is due less than a millisecond before the first ends, so the alarm rings once for both.
      yield* TestClock.adjust(ttlMillis / 3)
      const renewals = yield* hands.refresh.next
      const held = (fence: number, remainingMillis: number) => ({ _tag: "Held" as const, remainingMillis, fence })
      renewals.reply([held(7, 3_032), held(8, 8_998)])
      yield* settleFibers
      hands.engine.watch(first, () => hands.engine.leave(second))
      yield* TestClock.adjust(ttlMillis)
      yield* settleFibers
      const refreshed = hands.refresh.calls.flatMap(({ input }) => input.items.map(({ token }) => token))
      assert.notInclude(refreshed, second.token)
      assert.strictEqual(second.state._tag, "Ended")
    }))
})

describe("a caller of a flight", () => {
  it.effect("R31: A job is stopped even if its fiber has yielded before its first step", () =>
    Effect.gen(function*() {
      const { call, join, refresh } = yield* Flights.setup
      const caller = yield* call({ yieldsFirst: true })
      ;(yield* join.next).reply(Flights.leads())
      yield* settleFibers
      yield* Fiber.interrupt(caller.fiber)
      ;(yield* refresh.next).reply([Flights.leads()])
      yield* settleFibers
      assert.strictEqual(caller.interrupted(), 1)
    }))

  it.effect("R31: A caller can leave in the first step of its job, and the flight ends only after that job", () =>
    Effect.gen(function*() {
      const { call, flights, join, leave, refresh } = yield* Flights.setup
      const cleaned = yield* Deferred.make<void>()
      const caller = yield* call({ cleanup: Deferred.await(cleaned) })
      const states: Array<string> = []
      yield* caller.onGo(() => {
        states.push(flights.open.get("id")?.state._tag ?? "none")
        return TestEdition.interruptFork(caller.fiber)
      })
      ;(yield* join.next).reply(Flights.leads())
      yield* settleFibers
      assert.deepStrictEqual(states, ["Leading"])
      assert.strictEqual(leave.calls.length, 0) // It asks first whether other processes follow.
      ;(yield* refresh.next).reply([Flights.leads()])
      yield* settleFibers
      assert.strictEqual(caller.interrupted(), 1)
      assert.strictEqual(leave.calls.length, 0, "its finalizers run")
      yield* Deferred.succeed(cleaned, undefined)
      yield* settleFibers
      assert.strictEqual(leave.calls.length, 1)
    }))

  it.effect("A caller learns of a failed join after the leave was sent, so that its next call comes later", () =>
    Effect.gen(function*() {
      const { call, join, leave } = yield* Flights.setup
      const sent: Array<number> = []
      const caller = yield* call()
      caller.fiber.addObserver(() => sent.push(leave.calls.length))
      ;(yield* join.next).fail("Refused")
      yield* settleFibers
      assert.deepStrictEqual(sent, [1])
    }))
})
