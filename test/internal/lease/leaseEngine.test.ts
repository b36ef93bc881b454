/** What the lease engine does around its machine: tokens, commands, repetitions, and callers. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../src/DlockError.js"
import { AssertionError } from "../../../src/internal/diagnostics/assert.js"
import { givenUp } from "../../../src/internal/port/errors.js"
import type { InboxEvent, Left } from "../../../src/internal/port/store.js"
import {
  commandTimeoutMillis,
  granted,
  heldFor,
  holding,
  left,
  settleFibers,
  setup,
  ttlMillis,
  waiting,
  wasHeld
} from "./fakeStore.js"

const tokensOf = (items: ReadonlyArray<{ readonly token: string }>) => items.map(({ token }) => token)
const gone = { _tag: "Gone" } as const

describe("a call that acquires", () => {
  it.effect("A grant without a fence is a defect of its call, and is released", () =>
    Effect.gen(function*() {
      const { acquire, leave, start } = yield* setup
      const fiber = yield* start()
      const asked = yield* acquire.next
      asked.reply({ ...granted(7), fences: [] })
      const exit = yield* Fiber.await(fiber)
      assert.instanceOf(Exit.isFailure(exit) && Edition.errorsIn(exit.cause)[0], AssertionError)
      assert.deepStrictEqual(tokensOf((yield* leave.next).input), [asked.input.token])
    }))

  it.effect("R47: A request is no longer wanted once its caller has left, or the engine has closed", () =>
    Effect.gen(function*() {
      const { acquire, engine, start } = yield* setup
      const fiber = yield* start()
      const other = yield* start()
      const requests = [yield* acquire.next, yield* acquire.next]
      const wanted = () => requests.map(({ input }) => input.isWanted())
      assert.deepStrictEqual(wanted(), [true, true])
      yield* Fiber.interrupt(fiber)
      assert.deepStrictEqual(wanted(), [false, true])
      engine.close()
      assert.deepStrictEqual(wanted(), [false, false])
      requests[1]?.fail("Unreachable", givenUp)
      const error = yield* Effect.flip(Fiber.join(other))
      assert.instanceOf(error, BackendError)
      assert.include(error.message, "the Dlock layer is closed")
      assert.strictEqual(error.outcome, "Unknown")
    }))

  it.effect("G78, R2, R11: A waiter that the server has forgotten leaves, and queues again with a new token", () =>
    Effect.gen(function*() {
      const { acquire, leave, refresh, start } = yield* setup
      yield* start()
      const first = yield* acquire.next
      first.reply(waiting())
      yield* TestClock.adjust(ttlMillis / 3)
      ;(yield* refresh.next).reply([gone])
      const second = yield* acquire.next
      assert.notStrictEqual(second.input.token, first.input.token)
      assert.deepStrictEqual(tokensOf((yield* leave.next).input), [first.input.token])
    }))

  it.effect("R5: A lease and its renewal count from before their commands were sent", () =>
    Effect.gen(function*() {
      const { acquire, engine, refresh, start } = yield* setup
      const fiber = yield* start()
      const asked = yield* acquire.next
      yield* TestClock.adjust(1_500)
      asked.reply(granted(7))
      const lease = yield* Effect.orDie(Fiber.join(fiber))
      const whole = 0.99 * ttlMillis - 2
      assert.approximately(yield* left(engine, lease), whole - 1_500, 1)
      yield* TestClock.adjust(1_500)
      const renewal = yield* refresh.next
      yield* TestClock.adjust(1_000)
      renewal.reply([heldFor()])
      yield* settleFibers
      assert.approximately(yield* left(engine, lease), whole - 1_000, 1)
    }))

  it.effect("R51: An early answer counts at once, and not again with the others", () =>
    Effect.gen(function*() {
      const { acquire, engine, refresh, start } = yield* setup
      const holder = yield* start()
      ;(yield* acquire.next).reply(granted(7))
      const lease = yield* Effect.orDie(Fiber.join(holder))
      let reports = 0
      yield* start({ onHolder: () => reports++ })
      ;(yield* acquire.next).reply(waiting())
      yield* TestClock.adjust(ttlMillis / 3)
      const { input: { items, onEarly }, reply } = yield* refresh.next
      assert.lengthOf(items, 2)
      const before = yield* left(engine, lease)
      onEarly?.(items.map(({ token }) => token === lease.token ? undefined : waiting()))
      assert.deepStrictEqual([reports, yield* left(engine, lease)], [2, before])
      reply(items.map(({ token }) => token === lease.token ? heldFor() : waiting()))
      yield* settleFibers
      assert.strictEqual(reports, 2)
      assert.isAbove(yield* left(engine, lease), before)
    }))

  it.effect("R30: A message reaches a request that has no answer yet", () =>
    Effect.gen(function*() {
      const { acquire, send, start } = yield* setup
      const fiber = yield* start()
      const asked = yield* acquire.next
      yield* send({ _tag: "Granted", token: asked.input.token, fence: 101 })
      asked.reply(waiting())
      assert.strictEqual((yield* Effect.orDie(Fiber.join(fiber))).state._tag, "Held")
    }))

  it.effect("R23: A grant that arrives after its end is released, and the caller asks again", () =>
    Effect.gen(function*() {
      const { acquire, leave, start } = yield* setup
      yield* start()
      const asked = yield* acquire.next
      yield* TestClock.adjust(ttlMillis)
      asked.reply(granted(7))
      assert.notStrictEqual((yield* acquire.next).input.token, asked.input.token)
      assert.deepStrictEqual(tokensOf((yield* leave.next).input), [asked.input.token])
    }))

  it.effect("A call waits for its first answer however short its `wait` is, and so it can take a free lock", () =>
    Effect.gen(function*() {
      const { acquire, leave, start } = yield* setup
      for (const isAnswered of [true, false]) {
        const fiber = yield* start({ waitMillis: 1 })
        const asked = yield* acquire.next
        yield* TestClock.adjust(commandTimeoutMillis / 5)
        assert.strictEqual((yield* TestEdition.poll(fiber))._tag, "None")
        if (isAnswered) {
          asked.reply(granted(7))
          assert.strictEqual((yield* Effect.orDie(Fiber.join(fiber))).state._tag, "Held")
        } else {
          asked.fail()
          assert.strictEqual((yield* Effect.flip(Fiber.join(fiber)))._tag, "BackendError")
          assert.deepStrictEqual(tokensOf((yield* leave.next).input), [asked.input.token])
        }
      }
    }))

  it.effect("G8: A call whose `wait` has passed before the first answer names the holder in its error", () =>
    Effect.gen(function*() {
      const { acquire, leave, start } = yield* setup
      const fiber = yield* start({ waitMillis: 1_000 })
      const asked = yield* acquire.next
      yield* TestClock.adjust(1_500)
      asked.reply(waiting({ holder: { endsMillis: 5_000, fence: 3, metadata: "holder" } }))
      const error = yield* Effect.flip(Fiber.join(fiber))
      assert.deepInclude({ ...error }, { _tag: "LockAcquisitionError", reason: "Timeout", holder: "holder" })
      assert.deepStrictEqual(tokensOf((yield* leave.next).input), [asked.input.token])
    }))

  for (const [what, answer] of [["grant", granted(7, 100)], ["place", waiting({ remainingMillis: 100 })]] as const) {
    it.effect(`G58: A call fails after \`commandTimeout\` if each ${what} ended before the answer arrived`, () =>
      Effect.gen(function*() {
        const { acquire, refresh, start } = yield* setup
        const fiber = yield* start({ ttlMillis: 100 })
        let answers = 0
        for (let at = 0; at < 2 * commandTimeoutMillis; at += 200) {
          yield* Effect.andThen(settleFibers, TestClock.adjust(200))
          for (const { reply } of acquire.calls.splice(0)) {
            answers++
            reply(answer)
          }
          yield* settleFibers
          for (const { reply } of refresh.calls.splice(0)) reply([gone])
        }
        const error = yield* Effect.flip(Fiber.join(fiber))
        assert.include(error.message, "`ttl` (100ms) is shorter than the round trip to Redis (200ms)")
        assert.strictEqual(answers, commandTimeoutMillis / 200 + 1)
      }))
  }

  it.effect("A lease without renewal is extended to its whole ttl before the caller gets it, and `maxHold` begins then", () =>
    Effect.gen(function*() {
      const { acquire, engine, refresh, start } = yield* setup
      const fiber = yield* start({ ttlMillis: 60_000, renew: false, maxHoldMillis: 1_000 })
      ;(yield* acquire.next).reply(granted(7, 3_000))
      const extension = yield* refresh.next
      yield* TestClock.adjust(2_000) // It is renewed meanwhile.
      ;(yield* refresh.next).reply([heldFor(60_000)])
      extension.reply([heldFor(60_000)])
      const lease = yield* Effect.orDie(Fiber.join(fiber))
      yield* TestClock.adjust(999)
      assert.isAbove(yield* left(engine, lease), 50_000)
      yield* TestClock.adjust(1)
      assert.strictEqual((yield* Effect.flip(engine.remaining(lease))).reason, "MaxHold")
      assert.strictEqual(refresh.calls.length, 0)
    }))

  it.effect("A call whose leases always expire while it extends them fails, and leaves no attempt behind", () =>
    Effect.gen(function*() {
      const { acquire, engine, refresh, start } = yield* setup
      const fiber = yield* start({ ttlMillis: 60_000, renew: false })
      for (let attempt = 0; attempt < 2; attempt++) {
        ;(yield* acquire.next).reply(granted(7, 100))
        const extension = yield* refresh.next
        yield* TestClock.adjust(commandTimeoutMillis)
        yield* refresh.next // The renewal gets no answer either.
        extension.reply([{ _tag: "Gone" }])
      }
      assert.include(String(yield* Effect.flip(Fiber.join(fiber))), "taking and extending it")
      assert.strictEqual(engine.scheduler.leases.size, 0)
    }))

  it.effect("A lease without renewal is released if it cannot be extended first", () =>
    Effect.gen(function*() {
      const { acquire, leave, refresh, start } = yield* setup
      const fiber = yield* start({ ttlMillis: 60_000, renew: false })
      ;(yield* acquire.next).reply(granted(7, 10_000))
      ;(yield* refresh.next).fail()
      assert.strictEqual((yield* Effect.flip(Fiber.join(fiber)))._tag, "BackendError")
      yield* leave.next
    }))

  it.effect("R25: A waiter asks again when messages stop or start to arrive, and says which", () =>
    Effect.gen(function*() {
      const { acquire, refresh, send, start } = yield* setup
      yield* start()
      const asked = yield* acquire.next
      assert.isTrue(asked.input.subscribed)
      asked.reply(waiting())
      yield* settleFibers
      yield* send({ _tag: "Unsubscribed" })
      assert.isFalse((yield* refresh.next).input.subscribed)
      yield* send({ _tag: "Subscribed" })
      assert.isTrue((yield* refresh.next).input.subscribed)
    }))

  const news: ReadonlyArray<readonly [what: string, event: InboxEvent]> = [
    ["a grant that it must refresh", { _tag: "Granted", token: "token-1", fence: 101 }],
    ["the end of its subscription", { _tag: "Unsubscribed" }]
  ]
  for (const [what, event] of news) {
    it.effect(`R43: A waiter asks again immediately if ${what} arrives together with an older answer`, () =>
      Effect.gen(function*() {
        const { acquire, refresh, send, start, store } = yield* setup
        const fiber = yield* start()
        ;(yield* acquire.next).reply(waiting())
        yield* settleFibers
        yield* send({ _tag: "ServerChanged" })
        const older = yield* refresh.next
        yield* TestClock.adjust(1)
        // Both sockets are read in one turn of the event loop, before any timer.
        store.inbox.offer(event)
        older.reply([waiting()])
        ;(yield* refresh.next).reply([heldFor(ttlMillis, 101)])
        assert.strictEqual((yield* Fiber.join(fiber)).state._tag, "Held")
      }))
  }
})

describe("a leave", () => {
  it.effect("R15, R16: An interrupted request leaves at once, and again after 100 ms if that fails", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, refresh, start } = yield* setup
      const fiber = yield* start()
      const asked = yield* acquire.next
      yield* Fiber.interrupt(fiber)
      assert.strictEqual(engine.scheduler.leases.size, 0)
      const first = yield* leave.next
      assert.deepStrictEqual(tokensOf(first.input), [asked.input.token])
      first.fail()
      yield* Effect.andThen(settleFibers, TestClock.adjust(100))
      const second = yield* leave.next
      assert.deepStrictEqual(second.input, first.input)
      second.reply([wasHeld])
      yield* Effect.andThen(settleFibers, TestClock.adjust("30 seconds"))
      assert.deepStrictEqual([leave.calls.length, refresh.calls.length], [0, 0])
    }))

  for (const extendedTo of [ttlMillis, 3 * ttlMillis]) {
    it.effect(`R15: A leave is repeated until a lease of ${extendedTo} ms has expired in any case`, () =>
      Effect.gen(function*() {
        const { engine, lease, leave, refresh } = yield* holding
        const extending = yield* Effect.forkChild(engine.extend(lease, extendedTo))
        ;(yield* refresh.next).reply([heldFor(extendedTo)])
        yield* Fiber.join(extending)
        engine.leave(lease)
        const repeatedAt: Array<number> = []
        for (let at = 0; at <= 2 * extendedTo + commandTimeoutMillis; at += 100) {
          yield* settleFibers
          for (const { fail } of leave.calls.splice(0)) {
            repeatedAt.push(at)
            fail()
          }
          yield* Effect.andThen(settleFibers, TestClock.adjust(100))
        }
        assert.deepStrictEqual(repeatedAt.slice(0, 8), [0, 100, 300, 700, 1_500, 3_100, 5_100, 7_100])
        assert.isAtLeast(repeatedAt.at(-1) ?? 0, commandTimeoutMillis + extendedTo)
        assert.isBelow(repeatedAt.at(-1) ?? 0, commandTimeoutMillis + extendedTo + 2_000)
      }))
  }

  it.effect("R25: Waiters of a lock ask again when the answer to a leave of it may have been lost", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, lease, refresh, request, start } = yield* holding
      yield* start()
      const waiter = yield* acquire.next
      waiter.reply(waiting())
      yield* start({ claims: request.claims.map((claim) => ({ ...claim, key: "another" })) })
      ;(yield* acquire.next).reply(waiting())
      yield* settleFibers
      engine.leave(lease) // The driver has sent it twice.
      ;(yield* leave.next).reply([{ _tag: "Left", was: "Unsure" }])
      const asked = yield* refresh.next
      assert.deepStrictEqual(tokensOf(asked.input.items), [waiter.input.token])
    }))

  const wasAbsent = { _tag: "Left", was: "Absent" } as const
  const cases: ReadonlyArray<readonly [when: string, answer: Left, afterMillis: number, isLost: boolean]> = [
    ["was lost if the server did not know it", wasAbsent, 0, true],
    ["does not count as lost if its leave may have been sent twice", { _tag: "Left", was: "Unsure" }, 0, false],
    ["does not count as lost if the answer came after its deadline", wasAbsent, ttlMillis, false]
  ]
  for (const [when, answer, afterMillis, isLost] of cases) {
    it.effect(`R45: A released lease ${when}`, () =>
      Effect.gen(function*() {
        const { engine, lease, leave } = yield* holding
        const release = yield* Effect.forkChild(Effect.exit(engine.release(lease)))
        const sent = yield* leave.next
        yield* TestClock.adjust(afterMillis)
        sent.reply([answer])
        const exit = yield* Fiber.join(release)
        assert.strictEqual(Exit.isFailure(exit), isLost)
        if (!isLost) return
        // A second release says the same, and sends nothing.
        assert.deepInclude({ ...yield* Effect.flip(engine.release(lease)) }, { reason: "Superseded", fencingToken: 7 })
        assert.strictEqual(leave.calls.length, 0)
      }))
  }

  it.effect("R45: A lease on two keys was lost if the server did not know one of them, though it refuses to release the other", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, request, start } = yield* setup
      const error = new BackendError({ operation: "leave", reason: "Refused", outcome: "Unknown", cause: "no right" })
      const [claim] = request.claims
      const fiber = yield* start({ claims: [claim!, { ...claim!, key: "another" }], waits: false })
      ;(yield* acquire.next).reply({ _tag: "Granted", remainingMillis: ttlMillis, fences: [7, 8] })
      const lease = yield* Effect.orDie(Fiber.join(fiber))
      const release = yield* Effect.forkChild(Effect.flip(engine.release(lease)))
      ;(yield* leave.next).reply([wasAbsent, { _tag: "Failed", error }])
      assert.deepInclude({ ...yield* Fiber.join(release) }, { _tag: "LockLostError", reason: "Superseded" })
      yield* TestClock.adjust(100)
      assert.deepStrictEqual((yield* leave.next).input.map(({ target }) => target.key), ["another"])
    }))

  it.effect("R45: A lease whose first leave failed does not count as lost when the server does not know it any more", () =>
    Effect.gen(function*() {
      const { engine, lease, leave } = yield* holding
      const release = yield* Effect.forkChild(Effect.flip(engine.release(lease)))
      ;(yield* leave.next).fail()
      assert.strictEqual((yield* Fiber.join(release))._tag, "BackendError")
      yield* TestClock.adjust(100)
      ;(yield* leave.next).reply([wasAbsent])
      yield* settleFibers
      yield* engine.release(lease)
    }))
})

describe("a lease that is held", () => {
  it.effect("G51, R23: A lease is over for callers after its deadline, though no timer has fired", () =>
    Effect.gen(function*() {
      for (const ask of ["remaining", "extend", "release"] as const) {
        const { engine, lease } = yield* holding
        const late = engine.scheduler.now() + ttlMillis
        engine.scheduler.now = () => late
        const error = yield* Effect.flip(ask === "extend" ? engine.extend(lease, ttlMillis) : engine[ask](lease))
        assert.deepInclude(error, { _tag: "LockLostError", reason: "Expired" })
      }
    }))

  it.effect("R16: Leases that are due together are renewed in batches, one after the other, without those that end meanwhile", () =>
    Effect.gen(function*() {
      const { acquire, engine, refresh, start } = yield* setup
      const leases = yield* Effect.forEach(Array.from({ length: 75 }), () =>
        Effect.gen(function*() {
          const fiber = yield* start()
          ;(yield* acquire.next).reply(granted(7))
          return yield* Effect.orDie(Fiber.join(fiber))
        }))
      yield* TestClock.adjust(ttlMillis / 3)
      const tokens: Array<string> = []
      for (let batch = 1; batch <= 3; batch++) {
        assert.strictEqual(refresh.calls.length, 1)
        const { input, reply } = yield* refresh.next
        assert.isAtMost(input.items.length, 32)
        tokens.push(...tokensOf(input.items))
        reply(input.items.map(() => heldFor()))
        const others = leases.filter(({ token }) => !tokens.includes(token))
        if (batch === 1) { for (const lease of others.slice(0, 25)) engine.leave(lease) }
        yield* TestClock.adjust(3)
        assert.strictEqual(refresh.calls.length, 0)
        yield* Effect.andThen(TestClock.adjust(1), settleFibers)
      }
      assert.sameMembers(tokens, tokensOf(leases.filter(({ state }) => state._tag === "Held")))
    }))

  /** The times at which six batches are sent. They become due in pairs, a millisecond apart. */
  const sendingTimes = (isLastWaiting: boolean) =>
    Effect.gen(function*() {
      const { acquire, refresh, start } = yield* setup
      const count = 6 * 32
      for (let i = 1; i <= count; i++) {
        yield* start({ waits: true })
        ;(yield* acquire.next).reply(i === count && isLastWaiting ? waiting() : granted(7))
        yield* settleFibers
        if (i % 64 === 0) yield* TestClock.adjust(1)
      }
      yield* TestClock.adjust(ttlMillis / 3 - 4)
      const sentAt: Array<number> = []
      for (let millis = 0; millis < 30; millis++) {
        yield* Effect.andThen(TestClock.adjust(1), settleFibers)
        while (sentAt.length < refresh.calls.length) sentAt.push(millis)
      }
      return sentAt
    })

  it.effect("G24: Batches of renewals wait for earlier batches", () =>
    Effect.map(sendingTimes(false), (times) => assert.deepStrictEqual(times, [4, 8, 12, 16, 20, 24])))

  it.effect("R10: Batches with a waiter do not wait for earlier batches", () =>
    Effect.map(sendingTimes(true), (times) => assert.deepStrictEqual(times, [4, 6, 8, 10, 12, 16])))

  it.effect("G24: The pauses between batches delay no renewal by more than a sixth of its ttl", () =>
    Effect.gen(function*() {
      const { acquire, refresh, start } = yield* setup
      const [shortMillis, batches] = [60, 12]
      for (let i = 0; i < batches * 32; i++) {
        const fiber = yield* start({ ttlMillis: shortMillis })
        ;(yield* acquire.next).reply({ _tag: "Granted", remainingMillis: shortMillis, fences: [7] })
        yield* Fiber.await(fiber)
      }
      yield* Effect.andThen(TestClock.adjust(shortMillis / 3 + shortMillis / 6 + 1), settleFibers)
      assert.lengthOf(refresh.calls, batches)
    }))

  it.effect("G24: Leases of different ages come to share their renewals: 160 need 5 commands in each period", () =>
    Effect.gen(function*() {
      const { acquire, refresh, start } = yield* setup
      for (let i = 0; i < 160; i++) {
        const fiber = yield* start()
        ;(yield* acquire.next).reply(granted(7))
        yield* Fiber.await(fiber)
        yield* TestClock.adjust(8)
      }
      let commands = 0
      const renewed = new Set<string>()
      const period = Effect.gen(function*() {
        commands = 0
        renewed.clear()
        for (let at = 0; at < ttlMillis / 3; at += 100) {
          yield* Effect.andThen(TestClock.adjust(100), settleFibers)
          for (const { input, reply } of refresh.calls.splice(0)) {
            commands++
            for (const { token } of input.items) renewed.add(token)
            reply(input.items.map(() => heldFor()))
          }
        }
      })
      yield* Effect.andThen(period, period)
      assert.strictEqual(renewed.size, 160)
      assert.isAtMost(commands, 6)
    }))
})

describe("an engine that closes", () => {
  it.effect("G26, G49: Closing an engine releases its leases, and fails its waiters and later calls", () =>
    Effect.gen(function*() {
      const { acquire, engine, lease, leave, start } = yield* holding
      const waiter = yield* start()
      const asked = yield* acquire.next
      asked.reply(waiting())
      yield* settleFibers
      engine.close()
      assert.isTrue(Exit.isFailure(yield* Fiber.await(waiter)))
      assert.strictEqual(yield* left(engine, lease), -1)
      const leaves = [yield* leave.next, yield* leave.next]
      assert.sameMembers(leaves.flatMap(({ input }) => tokensOf(input)), [lease.token, asked.input.token])
      assert.isTrue(Exit.isFailure(yield* Fiber.await(yield* start())))
    }))

  it.effect("G26: Closing waits for a release that has begun, although its lease has ended", () =>
    Effect.gen(function*() {
      for (const answer of [wasHeld, { _tag: "Left", was: "Unsure" } as const]) {
        const { acquire, leave, makeEngine } = yield* setup
        const scope = yield* Scope.make()
        const { engine, start } = yield* Scope.provide(makeEngine, scope)
        const fiber = yield* start()
        ;(yield* acquire.next).reply(granted(7))
        yield* Effect.forkChild(engine.release(yield* Effect.orDie(Fiber.join(fiber))))
        const asked = yield* leave.next
        const closing = yield* Effect.forkChild(Scope.close(scope, Exit.void))
        yield* settleFibers
        assert.strictEqual((yield* TestEdition.poll(closing))._tag, "None")
        asked.reply([answer])
        yield* Fiber.join(closing)
      }
    }))

  it.effect("R15: A grant that arrives after the engine has closed is released once more", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, start } = yield* setup
      const fiber = yield* start()
      const asked = yield* acquire.next
      engine.close() // The server did not know the script of the acquire: the driver has sent it again, after the leave.
      ;(yield* leave.next).reply([wasHeld])
      asked.reply(granted(107))
      assert.isTrue(Exit.isFailure(yield* Fiber.await(fiber)))
      assert.deepStrictEqual(tokensOf((yield* leave.next).input), [asked.input.token])
    }))

  it.effect("R15: A leave that has failed is sent once more, at once, when the layer closes", () =>
    Effect.gen(function*() {
      const { acquire, leave, makeEngine } = yield* setup
      const scope = yield* Scope.make()
      const { engine, start } = yield* Scope.provide(makeEngine, scope)
      const fiber = yield* start()
      const asked = yield* acquire.next
      asked.reply(granted(7))
      engine.leave(yield* Effect.orDie(Fiber.join(fiber)))
      ;(yield* leave.next).fail()
      yield* settleFibers
      const closing = yield* Effect.forkChild(Scope.close(scope, Exit.void))
      const again = yield* leave.next
      assert.deepStrictEqual(tokensOf(again.input), [asked.input.token])
      again.reply([wasHeld])
      yield* Fiber.join(closing)
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(leave.calls.length, 0)
    }))
})
