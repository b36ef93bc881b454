/** How a lease on several keys is taken: all at once, or else one key after the other (R20). */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type { LockAcquisitionError } from "../../../src/DlockError.js"
import type { LeaseRequest } from "../../../src/internal/lease/leaseEngine.js"
import * as Multi from "../../../src/internal/lease/multi.js"
import type { Claim, Target } from "../../../src/internal/port/store.js"
import { commandTimeoutMillis, granted, heldFor, settleFibers, setup, ttlMillis, waiting } from "./fakeStore.js"

const claim = (key: string): Claim => ({ kind: "lock", key, permits: 1, limit: 1 })
const keysOf = (items: ReadonlyArray<{ readonly target: Target }>) => items.map((item) => item.target.key)
const holder = { endsMillis: 1_000, fence: 3, metadata: "holder" }
const refusedBy = (key: string) => ({ _tag: "Refused", blockers: [{ key, holder }] }) as const

const multi = Effect.map(setup, (hands) => ({
  ...hands,
  /** Takes a, b and c. */
  ask: (options: Partial<LeaseRequest<ReadonlyArray<LockAcquisitionError>>>) =>
    Effect.forkChild(Effect.uninterruptibleMask((restore) =>
      Multi.acquire(hands.engine, {
        ...hands.request,
        claims: ["a", "b", "c"].map(claim),
        refuse: (failed) => failed,
        ...options
      }, restore)
    ))
}))

/** They were not free together, so they are taken one after the other. */
const inTurn = (options: Partial<LeaseRequest<ReadonlyArray<LockAcquisitionError>>> = {}) =>
  Effect.flatMap(multi, ({ acquire, ask, ...hands }) =>
    Effect.gen(function*() {
      const fiber = yield* ask({ waits: true, ...options })
      const all = yield* acquire.next
      assert.isFalse(all.input.wait)
      all.reply(refusedBy("b"))
      const next = (key: string) =>
        Effect.map(acquire.next, (request) => {
          assert.deepStrictEqual(request.input.claims.map((one) => one.key), [key])
          assert.isTrue(request.input.wait)
          return request
        })
      return { ...hands, acquire, fiber, next }
    }))

describe("a lease on several keys that are free", () => {
  it.effect("G5, R13: A lease on several keys is renewed, lost and released as a whole", () =>
    Effect.gen(function*() {
      const { acquire, ask, engine, leave, refresh } = yield* multi
      const fiber = yield* ask({})
      const request = yield* acquire.next
      assert.deepStrictEqual(request.input.claims.map(({ key }) => key), ["a", "b", "c"])
      request.reply({ ...granted(7), fences: [7, 7, 7] })
      const lease = yield* Effect.orDie(Fiber.join(fiber))
      yield* TestClock.adjust(ttlMillis / 3)
      const renewal = yield* refresh.next
      assert.deepStrictEqual(keysOf(renewal.input.items), ["a", "b", "c"])
      renewal.reply([heldFor(), heldFor(), { _tag: "Gone" }])
      assert.deepStrictEqual(keysOf((yield* leave.next).input), ["a", "b", "c"])
      assert.strictEqual((yield* Effect.flip(engine.remaining(lease))).reason, "Superseded")
    }))

  it.effect("G24: Leases on several keys are renewed in commands of at most 32 keys", () =>
    Effect.gen(function*() {
      const { acquire, ask, refresh } = yield* multi
      for (let i = 0; i < 11; i++) {
        const fiber = yield* ask({ claims: Array.from({ length: 7 }, (_, n) => claim(`${i}.${n}`)) })
        ;(yield* acquire.next).reply({ ...granted(7), fences: Array<number>(7).fill(7) })
        yield* Effect.orDie(Fiber.join(fiber))
      }
      yield* TestClock.adjust(ttlMillis / 3)
      const sizes: Array<number> = []
      for (let batch = 1; batch <= 3; batch++) {
        const { input, reply } = yield* refresh.next
        sizes.push(input.items.length)
        reply(input.items.map(() => heldFor()))
        yield* TestClock.adjust(4)
      }
      // A lease of seven keys is never divided.
      assert.sameMembers(sizes, [28, 28, 21])
    }))
})

describe("a lease on several keys that are not free together", () => {
  it.effect("R20: Keys are taken one after the other, and are one lease from then on", () =>
    Effect.gen(function*() {
      const { engine, fiber, leave, next, refresh, send } = yield* inTurn()
      const a = yield* next("a")
      a.reply(granted(7))
      const b = yield* next("b")
      b.reply(waiting({ lastFence: 100 }))
      yield* settleFibers
      yield* send({ _tag: "Granted", token: b.input.token, fence: 101 })
      const c = yield* next("c")
      c.reply(granted(8))
      const lease = yield* Effect.orDie(Fiber.join(fiber))
      assert.deepInclude(lease.state, { _tag: "Held", fences: [7, 101, 8] })
      yield* TestClock.adjust(ttlMillis / 3)
      assert.deepStrictEqual(
        (yield* refresh.next).input.items.map(({ target, token }) => [target.key, token]),
        [["a", a.input.token], ["b", b.input.token], ["c", c.input.token]]
      )
      // A message for any of its tokens ends all of it.
      yield* send({ _tag: "Revoked", token: b.input.token, fence: 101 })
      assert.deepStrictEqual(keysOf((yield* leave.next).input), ["a", "b", "c"])
      assert.strictEqual((yield* Effect.flip(engine.remaining(lease))).reason, "Revoked")
    }))

  it.effect("G5, R20: A call starts again when it lost a key on the way, releases the others, and takes no more", () =>
    Effect.gen(function*() {
      const { acquire, leave, next, refresh } = yield* inTurn()
      const a = yield* next("a")
      a.reply(granted(7))
      const b = yield* next("b")
      b.reply(waiting({ lastFence: 100 }))
      yield* TestClock.adjust(ttlMillis / 3)
      const renewal = yield* refresh.next
      renewal.reply(renewal.input.items.map(({ target }) => target.key === "a" ? { _tag: "Gone" } : heldFor()))
      assert.deepStrictEqual(keysOf((yield* leave.next).input), ["a"])
      assert.deepStrictEqual(keysOf((yield* leave.next).input), ["b"])
      const again = yield* acquire.next
      assert.deepStrictEqual(again.input.claims.map(({ key }) => key), ["a", "b", "c"])
      assert.notInclude([a.input.token, b.input.token], again.input.token)
    }))

  it.effect("R20: A call with many keys tries no further group after it has lost a key", () =>
    Effect.gen(function*() {
      const claims = Array.from({ length: 96 }, (_, i) => claim(String(i).padStart(2, "0")))
      const { acquire, send } = yield* inTurn({ claims })
      const grantedAll = { ...granted(7), fences: Array<number>(32).fill(7) }
      const first = yield* acquire.next
      first.reply(grantedAll)
      const second = yield* acquire.next
      yield* send({ _tag: "Revoked", token: first.input.token, fence: 7 })
      second.reply(grantedAll)
      assert.deepStrictEqual((yield* acquire.next).input.claims, claims)
    }))

  it.effect("R17, R20: A call starts again when another one has asked for one of its keys meanwhile", () =>
    Effect.gen(function*() {
      const { request } = yield* setup
      const { acquire, leave, next, send } = yield* inTurn({ terms: { ...request.terms, renew: false } })
      const a = yield* next("a")
      a.reply(granted(7))
      ;(yield* next("b")).reply(granted(8))
      const c = yield* next("c")
      yield* send({ _tag: "Asked", token: a.input.token, fence: 7 })
      c.reply(granted(9))
      assert.deepStrictEqual((yield* acquire.next).input.claims.map(({ key }) => key), ["a", "b", "c"])
      assert.deepStrictEqual(leave.calls.flatMap(({ input }) => keysOf(input)), ["a", "b", "c"])
    }))

  it.effect("G16: An interrupted call releases the keys that it has, without waiting for Redis", () =>
    Effect.gen(function*() {
      const { fiber, leave, next } = yield* inTurn()
      ;(yield* next("a")).reply(granted(7))
      ;(yield* next("b")).reply(waiting())
      yield* settleFibers
      assert.isTrue(Exit.hasInterrupts(yield* TestEdition.interrupted(fiber)))
      assert.sameMembers(leave.calls.flatMap(({ input }) => keysOf(input)), ["a", "b"])
    }))

  it.effect("A call has one limit of time for all its keys, and releases those that it has when that has passed", () =>
    Effect.gen(function*() {
      const { fiber, leave, next } = yield* inTurn({ waitMillis: 1_000 })
      const a = yield* next("a")
      yield* TestClock.adjust(600)
      a.reply(granted(7))
      ;(yield* next("b")).reply(waiting({ holder: { ...holder, endsMillis: 5_000 } }))
      yield* Effect.andThen(settleFibers, TestClock.adjust(400))
      const failed = yield* Effect.flip(Fiber.join(fiber))
      assert(Array.isArray(failed))
      assert.deepInclude({ ...failed[0] }, { key: "b", reason: "Timeout", holder: "holder" })
      assert.sameMembers(leave.calls.flatMap(({ input }) => keysOf(input)), ["a", "b"])
    }))

  it.effect("A call whose time has passed before the first answer names every key that is held", () =>
    Effect.gen(function*() {
      const { acquire, ask } = yield* multi
      const fiber = yield* ask({ waits: true, waitMillis: 1 })
      const asked = yield* acquire.next
      yield* TestClock.adjust(1_000)
      asked.reply({ _tag: "Refused", blockers: [{ key: "b", holder }, { key: "c", holder }] })
      const failed = yield* Effect.flip(Fiber.join(fiber))
      assert(Array.isArray(failed))
      assert.deepStrictEqual(failed.map(({ key, reason }) => [key, reason]), [["b", "Timeout"], ["c", "Timeout"]])
      yield* settleFibers
      assert.strictEqual(acquire.calls.length, 0)
    }))

  it.effect("G58: A call fails after `commandTimeout` if it loses its first keys each time before it has the last", () =>
    Effect.gen(function*() {
      const { acquire, ask, request } = yield* multi
      const fiber = yield* ask({ waits: true, terms: { ...request.terms, ttlMillis: 300 } })
      let passes = 0
      for (let at = 0; at < 2 * commandTimeoutMillis; at += 200) {
        yield* Effect.andThen(settleFibers, TestClock.adjust(200))
        for (const { input, reply } of acquire.calls.splice(0)) {
          if (!input.wait) passes++
          reply(input.wait ? granted(7, 300) : refusedBy("b"))
        }
      }
      const error = yield* Effect.flip(Fiber.join(fiber))
      assert.include(String(error), "`ttl` (300ms) is shorter than taking 3 keys one after the other (600ms)")
      // A pass takes four answers.
      assert.strictEqual(passes, 1 + Math.ceil(commandTimeoutMillis / 800))
    }))

  for (const wasRenewed of [true, false]) {
    it.effect(`R20: A call queues for its last key while Redis is too slow to renew; renewed before: ${wasRenewed}`, () =>
      Effect.gen(function*() {
        const { acquire, next, refresh } = yield* inTurn({ claims: ["a", "b", "c", "d"].map(claim) })
        const slowly = (key: string) =>
          Effect.flatMap(
            next(key),
            ({ reply }) => Effect.map(TestClock.adjust(0.6 * ttlMillis), () => reply(granted(7)))
          )
        const startsAgain = Effect.map(acquire.next, ({ input, reply }) => {
          assert.lengthOf(input.claims, 4)
          reply(refusedBy("d"))
        })
        if (wasRenewed) {
          ;(yield* next("a")).reply(granted(7))
          const b = yield* next("b")
          yield* TestClock.adjust(ttlMillis / 3)
          ;(yield* refresh.next).reply([heldFor()])
          yield* Effect.andThen(settleFibers, TestClock.adjust(0.6 * ttlMillis))
          b.reply(granted(7))
          // By then "a" has expired, and so has "b", which was never renewed.
          yield* Effect.andThen(slowly("c"), startsAgain)
        }
        yield* Effect.forEach(["a", "b", "c", "d"], slowly)
        yield* startsAgain
      }))
  }

  for (const isAnswered of [true, false]) {
    it.effect(`Keys are extended before they become one lease if a renewal is under way; answered: ${isAnswered}`, () =>
      Effect.gen(function*() {
        const { engine, fiber, next, refresh } = yield* inTurn()
        ;(yield* next("a")).reply(granted(7))
        const b = yield* next("b")
        yield* TestClock.adjust(ttlMillis / 3)
        const renewal = yield* refresh.next
        b.reply(granted(7))
        ;(yield* next("c")).reply(granted(7))
        const extension = yield* refresh.next
        assert.deepStrictEqual(keysOf(extension.input.items), ["a", "b", "c"])
        assert.strictEqual((yield* TestEdition.poll(fiber))._tag, "None")
        yield* TestClock.adjust(ttlMillis / 3)
        // The merged lease would miss this answer.
        renewal.reply([heldFor()])
        if (isAnswered) extension.reply([heldFor(), heldFor(), heldFor()])
        else extension.fail()
        const lease = yield* Effect.orDie(Fiber.join(fiber))
        assert.isAbove(yield* engine.remaining(lease), ttlMillis * (isAnswered ? 0.6 : 0.3))
      }))
  }

  it.effect("Keys without renewal are renewed until all are taken, and extended once; `maxHold` begins then", () =>
    Effect.gen(function*() {
      const { request } = yield* setup
      const terms = { ...request.terms, renew: false, maxHoldMillis: 1_000 }
      const { engine, fiber, next, refresh } = yield* inTurn({ terms })
      ;(yield* next("a")).reply(granted(7))
      const b = yield* next("b")
      yield* TestClock.adjust(ttlMillis / 3)
      const renewal = yield* refresh.next
      assert.deepStrictEqual(keysOf(renewal.input.items), ["a"])
      renewal.reply([heldFor()])
      b.reply(granted(7))
      ;(yield* next("c")).reply(granted(7))
      const extension = yield* refresh.next
      assert.deepStrictEqual(extension.input.items.map((item) => item.ttlMillis), [ttlMillis, ttlMillis, ttlMillis])
      extension.reply([heldFor(), heldFor(), heldFor()])
      const lease = yield* Effect.orDie(Fiber.join(fiber))
      assert.isAbove(yield* engine.remaining(lease), 0.95 * ttlMillis)
      yield* TestClock.adjust(1_000)
      assert.strictEqual((yield* Effect.flip(engine.remaining(lease))).reason, "MaxHold")
    }))
})

describe("processes that disagree about a limit", () => {
  it.effect("R12: A different limit in another process is logged once for each key, with both numbers", () => {
    const messages: Array<unknown> = []
    const theirs = { kind: "semaphore", key: "s", permits: 1, limit: 4 } as const
    return Effect.gen(function*() {
      const { engine } = yield* multi
      engine.limits.warn([{ claim: theirs, limit: 5 }])
      engine.limits.warn([{ claim: theirs, limit: 5 }, { claim: { ...theirs, key: "t" }, limit: 5 }])
      yield* settleFibers
      assert.strictEqual(messages.length, 2)
      assert.match(String(messages[0]), /"s" is used with 4 permits here and with 5 elsewhere/)
      assert.match(String(messages[1]), /"t"/)
    }).pipe(TestEdition.loggedTo(({ message }) => void messages.push(message)))
  })
})
