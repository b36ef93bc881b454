/** R41: what the engines do when another server has taken over, which may lack the last writes. */
import * as Edition from "#edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../src/DlockError.js"
import { reserveFor } from "../../../src/internal/lease/reservations.js"
import * as HandFlights from "../flight/fakeFlights.js"
import {
  commandTimeoutMillis,
  granted,
  heldFor,
  settleFibers,
  setup,
  ttlMillis,
  waiting,
  wasHeld
} from "../lease/fakeStore.js"

describe("when the server has changed", () => {
  it.effect("R41: A process asks a new server about its leases and waiters at once, and learns of a loss", () =>
    Effect.gen(function*() {
      const { acquire, engine, refresh, send, start } = yield* setup
      const holder = yield* start()
      ;(yield* acquire.next).reply(granted(7))
      const lost = yield* Effect.forkChild(Effect.flip(engine.lost(yield* Effect.orDie(Fiber.join(holder)))))
      yield* start()
      ;(yield* acquire.next).reply(waiting())
      yield* TestClock.adjust(1)
      yield* send({ _tag: "ServerChanged" })
      const asked = yield* refresh.next
      assert.deepStrictEqual(asked.input.items.map(({ token }) => token), ["token-1", "token-2"])
      asked.reply([{ _tag: "Gone" }, waiting()])
      assert.strictEqual((yield* Fiber.join(lost)).reason, "Superseded")
      assert.strictEqual(refresh.calls.length, 0)
    }))

  // The subscriber can reach the new server before the commands do.
  for (const _tag of ["ServerChanged", "Unsubscribed"] as const) {
    /** A waiter whose heartbeat is under way when the notice arrives, and which has asked again since. */
    const noticed = Effect.gen(function*() {
      const { acquire, refresh, send, start } = yield* setup
      const call = yield* start()
      ;(yield* acquire.next).reply(waiting({ lastFence: 100 }))
      yield* Effect.andThen(settleFibers, TestClock.adjust(ttlMillis / 3))
      const before = yield* refresh.next
      yield* Effect.andThen(TestClock.adjust(1), send({ _tag }))
      const after = yield* refresh.next
      const isGrantUsed = Effect.gen(function*() {
        yield* Effect.all([settleFibers, send({ _tag: "Granted", token: "token-1", fence: 101 }), settleFibers])
        return Edition.hasEnded(call)
      })
      return { after, before, call, isGrantUsed }
    })

    it.effect(`R4: After ${_tag}, a waiter uses no grant on the strength of an earlier heartbeat`, () =>
      Effect.gen(function*() {
        const { after, before, call, isGrantUsed } = yield* noticed
        before.reply([waiting({ lastFence: 100 })])
        assert.isFalse(yield* isGrantUsed)
        after.reply([heldFor(ttlMillis, 101)])
        assert.deepInclude((yield* Fiber.join(call)).state, { _tag: "Held", fences: [101] })
      }))

    it.effect(`R4: After ${_tag}, a waiter uses a grant at once again when a later heartbeat is answered`, () =>
      Effect.gen(function*() {
        const { after, isGrantUsed } = yield* noticed
        after.reply([waiting({ lastFence: 100 })])
        assert.isTrue(yield* isGrantUsed)
      }))
  }

  it.effect("R13, R41: A process asks a new server about a lease without renewal, and does not extend it", () =>
    Effect.gen(function*() {
      const { acquire, engine, refresh, send, start } = yield* setup
      const holder = yield* start({ renew: false })
      ;(yield* acquire.next).reply(granted(7))
      const lease = yield* Effect.orDie(Fiber.join(holder))
      for (const fence of [7, 8]) {
        yield* TestClock.adjust(1_000)
        yield* send({ _tag: "ServerChanged" })
        const asked = yield* refresh.next
        assert.strictEqual(asked.input.items[0]?.ttlMillis, 0)
        asked.reply([{ _tag: "Held", remainingMillis: ttlMillis, fence }])
        yield* settleFibers
        assert.strictEqual(refresh.calls.length, 0)
        // Under another fence it was lost, and granted anew (R13).
        const remaining = yield* Effect.exit(engine.remaining(lease))
        assert.strictEqual(remaining._tag, fence === 7 ? "Success" : "Failure")
        if (remaining._tag === "Success") assert.isBelow(remaining.value, ttlMillis - 1_000)
      }
    }))

  it.effect("R41: A process repeats its recent releases at a new server, for as long as their leases could last", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, send, start } = yield* setup
      for (const fence of [7, 8]) {
        const holder = yield* start()
        ;(yield* acquire.next).reply(granted(fence))
        const lease = yield* Effect.orDie(Fiber.join(holder))
        const released = yield* Effect.forkChild(engine.release(lease))
        ;(yield* leave.next).reply([wasHeld])
        yield* Effect.orDie(Fiber.join(released))
        yield* TestClock.adjust(ttlMillis)
      }
      for (const tokens of [["token-2"], []]) {
        yield* send({ _tag: "ServerChanged" })
        assert.deepStrictEqual(leave.calls.flatMap(({ input }) => input.map(({ token }) => token)), tokens)
        leave.calls.splice(0).forEach(({ reply }) => reply([wasHeld]))
        yield* TestClock.adjust(commandTimeoutMillis)
      }
    }))

  it.effect("R41: A process repeats each recent release once, however many new servers there were", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, send, start } = yield* setup
      const holder = yield* start()
      ;(yield* acquire.next).reply(granted(7))
      const lease = yield* Effect.orDie(Fiber.join(holder))
      const released = yield* Effect.forkChild(engine.release(lease))
      ;(yield* leave.next).reply([wasHeld])
      yield* Effect.orDie(Fiber.join(released))
      for (let change = 0; change < 3; change++) {
        yield* send({ _tag: "ServerChanged" })
        assert.deepStrictEqual(leave.calls.flatMap(({ input }) => input.map(({ token }) => token)), [lease.token])
        leave.calls.splice(0).forEach(({ reply }) => reply([wasHeld]))
        yield* settleFibers
      }
    }))

  it.effect("R41: A process repeats exactly its last 4,000 releases, each with its own key and times", () =>
    Effect.gen(function*() {
      const { engine, leave, send } = yield* setup
      const plain = { delayMillis: 0, reservedUntil: -Infinity, until: 1_000 }
      const oldest = {
        target: { kind: "lock", key: "a" },
        token: "a",
        delayMillis: 5,
        reservedUntil: 9,
        until: 0
      } as const
      const latest = Array.from({ length: 4_000 }, (_, i) => ({
        target: { kind: "semaphore" as const, key: `key-${i}` },
        token: `token-${i}`
      }))
      for (const token of [oldest, { ...oldest, until: 1_000 }, ...latest.map((one) => ({ ...one, ...plain }))]) {
        engine.leaves.recent.add(token)
      }
      yield* send({ _tag: "ServerChanged" })
      const repeated = leave.calls.flatMap(({ input }) => input)
      assert.deepStrictEqual(repeated, [...latest.slice(-2), ...latest.slice(0, -2)])
      leave.calls.splice(0).forEach(({ input, reply }) => reply(input.map(() => wasHeld)))
    }))

  it.effect("R41: A process repeats the release of one key of several at a new server while another one still fails", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, request, send } = yield* setup
      const claims = ["a", "b"].map((key) => ({ kind: "lock" as const, key, permits: 1, limit: 1 }))
      const holder = yield* Effect.forkChild(
        Effect.uninterruptibleMask((restore) => engine.acquire({ ...request, claims }, restore))
      )
      ;(yield* acquire.next).reply({ ...granted(7), fences: [7, 7] })
      const lease = yield* Effect.orDie(Fiber.join(holder))
      yield* Effect.forkChild(Effect.ignore(engine.release(lease)))
      const error = new BackendError({ operation: "leave", reason: "Refused", outcome: "NotApplied", cause: "no" })
      ;(yield* leave.next).reply([wasHeld, { _tag: "Failed", error }])
      yield* settleFibers
      yield* send({ _tag: "ServerChanged" })
      assert.deepStrictEqual((yield* leave.next).input.map(({ target }) => target.key), ["a"])
    }))

  it.effect("R41: A move concerns only its own leases, and the other releases stay for a later failover", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, refresh, send, start } = yield* setup
      for (const key of ["a", "b"]) {
        const target = { kind: "lock", key } as const
        yield* start({ claims: [{ ...target, permits: 1, limit: 1 }] })
        ;(yield* acquire.next).reply(granted(7))
        engine.leaves.recent.add({ target, token: key, delayMillis: 0, reservedUntil: -Infinity, until: ttlMillis })
      }
      yield* settleFibers
      for (const moved of ["a", "b"]) {
        yield* send({ _tag: "ServerChanged", concerns: ({ key }) => key === moved })
        for (const items of [(yield* leave.next).input, (yield* refresh.next).input.items]) {
          assert.deepStrictEqual(items.map(({ target }) => target.key), [moved])
        }
      }
    }))

  it.effect("R41: A move concerns only its own flights", () =>
    Effect.gen(function*() {
      const { call, finish, join, leave, refresh, send } = yield* HandFlights.setup
      const first = yield* call()
      ;(yield* join.next).reply(HandFlights.leads())
      yield* Effect.andThen(settleFibers, first.end("x"))
      ;(yield* finish.next).reply({ _tag: "Accepted" })
      yield* Effect.andThen(settleFibers, call())
      const { input: { id }, reply } = yield* join.next
      reply(HandFlights.follows())
      yield* settleFibers
      for (const [moved, commands] of [["other", 0], [id, 1]] as const) {
        yield* send({ _tag: "ServerChanged", concerns: ({ key, kind }) => kind === "flight" && key === moved })
        assert.deepStrictEqual([leave.calls.length, refresh.calls.length], [commands, commands])
      }
    }))

  it.effect("R41: A process reserves a key at a new server for the rest of its time", () =>
    Effect.gen(function*() {
      const { acquire, engine, leave, send, start } = yield* setup
      const holder = yield* start()
      ;(yield* acquire.next).reply(granted(7))
      const lease = yield* Effect.orDie(Fiber.join(holder))
      yield* Effect.orDie(reserveFor(engine, lease, 5_000))
      const released = yield* Effect.forkChild(engine.release(lease))
      ;(yield* leave.next).reply([wasHeld])
      yield* Effect.orDie(Fiber.join(released))
      yield* TestClock.adjust(1_000)
      yield* send({ _tag: "ServerChanged" })
      assert.strictEqual((yield* leave.next).input[0]?.reserveMillis, 4_000)
    }))

  it.effect("R41: A process asks a new server about its flights at once, and leaves those that have ended", () =>
    Effect.gen(function*() {
      const { call, finish, join, leave, refresh, send } = yield* HandFlights.setup
      const first = yield* call()
      ;(yield* join.next).reply(HandFlights.leads())
      yield* settleFibers
      yield* send({ _tag: "ServerChanged" })
      ;(yield* refresh.next).reply([HandFlights.leads()])
      yield* first.end("x")
      const finished = yield* finish.next
      // Its followers still need the outcome, so it is not left before.
      yield* send({ _tag: "ServerChanged" })
      assert.strictEqual(leave.calls.length, 0)
      finished.reply({ _tag: "Accepted" })
      yield* settleFibers
      yield* call()
      ;(yield* join.next).reply(HandFlights.follows())
      yield* settleFibers
      yield* send({ _tag: "ServerChanged" })
      assert.strictEqual((yield* leave.next).input.token, finished.input.token)
      assert.strictEqual(refresh.calls.length, 1)
    }))

  it.effect("R41: A process leaves a part in a flight that its next join replaced, once that join has an answer", () =>
    Effect.gen(function*() {
      const { call, join, leave, send } = yield* HandFlights.setup
      yield* call()
      const late = yield* join.next
      yield* TestClock.adjust(2 * ttlMillis)
      late.reply(HandFlights.leads())
      const next = yield* join.next
      assert.strictEqual(next.input.replaces, late.input.token)
      next.reply(HandFlights.leads())
      yield* settleFibers
      yield* send({ _tag: "ServerChanged" })
      assert.strictEqual((yield* leave.next).input.token, late.input.token)
      assert.strictEqual(leave.calls.length, 0)
    }))

  it.effect("R41: A process leaves a part in a flight whose outcome had no answer when the next join replaced it", () =>
    Effect.gen(function*() {
      const { call, finish, join, leave, send } = yield* HandFlights.setup
      const first = yield* call()
      const ended = yield* join.next
      ended.reply(HandFlights.leads())
      yield* settleFibers
      yield* first.end("x")
      ;(yield* finish.next).fail()
      yield* settleFibers
      yield* call()
      const next = yield* join.next
      assert.strictEqual(next.input.replaces, ended.input.token)
      next.reply(HandFlights.leads())
      yield* settleFibers
      yield* send({ _tag: "ServerChanged" })
      assert.strictEqual(leave.calls.length, 1)
      assert.strictEqual((yield* leave.next).input.token, ended.input.token)
    }))

  it.effect("R41: A process leaves a flight that ended during a renewal, for as long as that renewal could count", () =>
    Effect.gen(function*() {
      const { call, finish, join, leave, refresh, send } = yield* HandFlights.setup
      const first = yield* call()
      ;(yield* join.next).reply(HandFlights.leads())
      yield* TestClock.adjust(ttlMillis / 3)
      yield* refresh.next
      yield* first.end("x")
      const finished = yield* finish.next
      finished.reply({ _tag: "Accepted" })
      // The server may have carried out the renewal last, so the lease can last longer than the local deadline says.
      yield* TestClock.adjust(ttlMillis + commandTimeoutMillis - 1)
      yield* send({ _tag: "ServerChanged" })
      assert.strictEqual((yield* leave.next).input.token, finished.input.token)
    }))
})
