/** R74 (withdrawals): what can happen between the end of `wait` and the store's answer. */
import * as Edition from "#edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type { LeaseTerms } from "../../../src/internal/lease/leaseMachine.js"
import type { Answer, Store } from "../../../src/internal/port/store.js"
import { heldFor, left, settleFibers, setup, ttlMillis, verb, waiting } from "./fakeStore.js"

const holder = { endsMillis: 60_000, fence: 100, metadata: "other" }
const [token, gone, grant] = ["token-1", { _tag: "Gone" }, heldFor(ttlMillis, 101)] as const

const elapse = (millis: number) => Effect.all([settleFibers, TestClock.adjust(millis), settleFibers])

const withStore = Effect.map(setup, (hands) => {
  const withdraw = verb<Parameters<Store["refresh"]>[0], ReadonlyArray<Answer>>()
  Object.assign(hands.store, { withdraw: withdraw.call })
  const queue = (waitMillis: number, terms?: Partial<LeaseTerms>) =>
    Effect.tap(
      hands.start({ waitMillis, ...terms }),
      () => Effect.map(hands.acquire.next, ({ reply }) => reply(waiting({ holder })))
    )
  return { ...hands, queue, withdraw }
})

/** A call whose withdrawal has just been sent, and not a millisecond early. */
const withdrawing = (terms?: Partial<LeaseTerms>, waitMillis = 500) =>
  Effect.gen(function*() {
    const hands = yield* withStore
    const call = yield* hands.queue(waitMillis, terms)
    yield* elapse(waitMillis - 1)
    assert.isEmpty(hands.withdraw.calls)
    yield* elapse(1)
    const sent = () => [hands.acquire, hands.refresh, hands.leave, hands.withdraw].map(({ calls }) => calls.length)
    const assertLeaves = (count: number) => assert.deepStrictEqual(sent(), [0, 0, count, 0])
    const timesOut = Effect.map(
      Effect.flip(Fiber.join(call)),
      (error) => assert.deepInclude({ ...error }, { reason: "Timeout", holder: "other" })
    )
    return { ...hands, assertLeaves, call, timesOut, withdrawal: yield* hands.withdraw.next }
  })

for (const renew of [true, false]) {
  it.effect(`R74: A grant that crosses the timeout reaches its caller for a whole ttl, with renew: ${renew}`, () =>
    Effect.gen(function*() {
      const { assertLeaves, call, engine, withdrawal } = yield* withdrawing({ renew })
      withdrawal.reply([grant])
      assert.isAbove(yield* left(engine, yield* Fiber.join(call)), 0.98 * ttlMillis)
      yield* elapse(1_000)
      assertLeaves(0)
    }))
}

it.effect("R74, R41: A withdrawn waiter times out, and sends nothing more unless another server takes over", () =>
  Effect.gen(function*() {
    const { assertLeaves, send, timesOut, withdrawal } = yield* withdrawing()
    withdrawal.reply([gone])
    yield* timesOut
    yield* elapse(5_000)
    assertLeaves(0)
    yield* send({ _tag: "ServerChanged" })
    assertLeaves(1)
  }))

it.effect("G8, R74: Without an answer, the call times out after 100 ms and leaves. A later grant is ignored", () =>
  Effect.gen(function*() {
    const { assertLeaves, call, send, timesOut, withdrawal } = yield* withdrawing()
    yield* send({ _tag: "Unsubscribed" })
    yield* elapse(99)
    assert.isFalse(Edition.hasEnded(call))
    yield* elapse(1)
    yield* timesOut
    withdrawal.reply([grant])
    yield* elapse(5_000)
    assertLeaves(1)
  }))

for (const what of ["an error", "an expired grant", "a revoked grant"]) {
  it.effect(`R74: After ${what}, the call times out immediately and leaves`, () =>
    Effect.gen(function*() {
      const { assertLeaves, send, timesOut, withdrawal } = yield* withdrawing()
      if (what === "a revoked grant") yield* send({ _tag: "Revoked", token, fence: 101 })
      if (what === "an error") withdrawal.fail("Unconfirmed")
      else withdrawal.reply([what === "an expired grant" ? heldFor(1, 101) : grant])
      yield* Effect.andThen(timesOut, settleFibers)
      assertLeaves(1)
    }))
}

it.effect("R74, R2: A message brings the grant unless it is stale, and the answer `Gone` then ends the lease", () =>
  Effect.gen(function*() {
    const { call, engine, send, withdrawal } = yield* withdrawing()
    yield* send({ _tag: "Granted", token, fence: 100 })
    assert.isFalse(Edition.hasEnded(call))
    yield* send({ _tag: "Granted", token, fence: 101 })
    const lease = yield* Fiber.join(call)
    withdrawal.reply([gone])
    assert.propertyVal(yield* Effect.flip(engine.lost(lease)), "reason", "Superseded")
  }))

it.effect("R74, R49: With replicas, a message does not bring the grant", () =>
  Effect.gen(function*() {
    const { assertLeaves, send, store, timesOut } = yield* withdrawing()
    Object.assign(store, { confirms: true })
    yield* send({ _tag: "Granted", token, fence: 101 })
    yield* Effect.andThen(elapse(100), timesOut)
    assertLeaves(1)
  }))

for (const answer of [waiting({ holder }), gone]) {
  it.effect(`R74: The answer ${answer._tag} to an earlier heartbeat does not prolong the wait`, () =>
    Effect.gen(function*() {
      const { assertLeaves, refresh, timesOut } = yield* withdrawing({}, ttlMillis / 3 + 10)
      ;(yield* refresh.next).reply([answer])
      yield* Effect.andThen(elapse(100), timesOut)
      assertLeaves(1)
    }))
}

for (const how of ["interrupted", "closed"]) {
  it.effect(`G16, R74: A call that is ${how} meanwhile ends immediately, and its leave releases the grant`, () =>
    Effect.gen(function*() {
      const { assertLeaves, call, engine, timesOut, withdrawal } = yield* withdrawing()
      if (how === "closed") yield* Effect.andThen(Effect.sync(() => engine.close()), timesOut)
      else Edition.interrupt(call)
      assert.strictEqual((yield* Fiber.await(call))._tag, "Failure")
      withdrawal.reply([grant])
      yield* elapse(5_000)
      assertLeaves(1)
    }))
}

it.effect("R74: Waiters whose time is up together share a command", () =>
  Effect.gen(function*() {
    const { queue, withdraw } = yield* withStore
    yield* Effect.replicateEffect(queue(500), 40)
    yield* elapse(500)
    assert.deepStrictEqual(withdraw.calls.map(({ input }) => input.items.length), [32, 8])
  }))

it.effect("R74: An attempt that begins after `wait` leaves, so that no call is delayed twice", () =>
  Effect.gen(function*() {
    const { queue, withdraw } = yield* withStore
    assert.propertyVal(yield* Effect.flip(Fiber.join(yield* queue(0))), "reason", "Timeout")
    assert.isEmpty(withdraw.calls)
  }))

for (const renew of [true, false]) {
  it.effect(`G107, R74: A long ttl comes from the withdrawal, and not from a message, with renew: ${renew}`, () =>
    Effect.gen(function*() {
      const { assertLeaves, call, engine, send, withdrawal } = yield* withdrawing({ renew, ttlMillis: 60_000 })
      assert.strictEqual(withdrawal.input.items[0]?.ttlMillis, 60_000)
      yield* send({ _tag: "Granted", token, fence: 101 })
      assert.isFalse(Edition.hasEnded(call))
      withdrawal.reply([heldFor(60_000, 101)])
      assert.isAbove(yield* left(engine, yield* Fiber.join(call)), 59_000)
      assertLeaves(0)
    }))
}

it.effect("R74, R4: After a change of the server, a grant counts only by the answer to the withdrawal", () =>
  Effect.gen(function*() {
    const { call, send, withdrawal } = yield* withdrawing()
    yield* send({ _tag: "ServerChanged" })
    yield* send({ _tag: "Granted", token, fence: 101 })
    assert.isFalse(Edition.hasEnded(call))
    withdrawal.reply([grant])
    assert.strictEqual((yield* Fiber.join(call)).state._tag, "Held")
  }))

it.effect("R74, R20: The answer `Gone` also ends a lease into which the grant was merged", () =>
  Effect.gen(function*() {
    const { call, engine, send, withdrawal } = yield* withdrawing()
    yield* send({ _tag: "Granted", token, fence: 101 })
    const part = yield* Fiber.join(call)
    const merged = engine.scheduler.merge([part], part.terms)!
    withdrawal.reply([gone])
    assert.propertyVal(yield* Effect.flip(engine.lost(merged)), "reason", "Superseded")
  }))

it.effect("R74: A process whose event loop was blocked reads the answer before it gives up", () =>
  Effect.gen(function*() {
    const { call, engine: { scheduler }, withdrawal } = yield* withdrawing()
    scheduler.apply(scheduler.leases.get(token)!, { _tag: "Due" }, scheduler.now() + 300)
    withdrawal.reply([grant])
    assert.strictEqual((yield* Fiber.join(call)).state._tag, "Held")
  }))
