/** What the flight engine does around its machine: joins, jobs, callers, and which callers an outcome is for. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Fanout from "../../../src/internal/api/fanout/fanout.js"
import { classify } from "../../../src/internal/redis/connection/classify.js"
import { Deadline } from "../../../src/internal/timing/deadline.js"
import { commandTimeoutMillis, settleFibers, ttlMillis } from "../lease/fakeStore.js"
import { follows, isWaiting, leads, outcome, payloadOf, setup } from "./fakeFlights.js"

/** One caller, whose process leads or follows. */
const joined = (answer: ReturnType<typeof leads> | ReturnType<typeof follows>) =>
  Effect.flatMap(setup, (hands) =>
    Effect.gen(function*() {
      const a = yield* hands.call()
      const { input, reply } = yield* hands.join.next
      reply(answer)
      yield* settleFibers
      return { ...hands, a, token: input.token }
    }))

const retention = {
  ttlMillis,
  commandTimeoutMillis,
  retentionMillis: 1,
  maxPayloadBytes: 1_000,
  maxStreamBytes: 1_000,
  maxRunMillis: Infinity
}

it.effect("R47: A join is no longer wanted once its last caller has left", () =>
  Effect.gen(function*() {
    const { call, join } = yield* setup
    const { fiber } = yield* call()
    const { input } = yield* join.next
    assert.isTrue(input.isWanted())
    yield* Fiber.interrupt(fiber)
    assert.isFalse(input.isWanted())
  }))

describe.each([false, true])("R36: A token leaves only if its join was sent (sent: %s)", (isSent) => {
  const waiting = Effect.gen(function*() {
    const { call, connection, flights, join, leave } = yield* setup
    connection.isUp = false
    const { fiber } = yield* call()
    const asked = yield* join.next
    if (isSent) asked.input.onSend?.()
    const check = Effect.map(settleFibers, () => assert.lengthOf(leave.calls, isSent ? 1 : 0))
    return { asked, check, fiber, flights }
  })

  it.effect("when the join fails", () =>
    Effect.flatMap(waiting, ({ asked, check }) => Effect.andThen(Effect.sync(() => asked.fail()), check)))

  it.effect("when its caller leaves", () =>
    Effect.flatMap(waiting, ({ check, fiber }) => Effect.andThen(Fiber.interrupt(fiber), check)))

  it.effect("when the service closes", () =>
    Effect.flatMap(waiting, ({ check, flights }) => Effect.andThen(flights.close, check)))
})

describe("the confirmations of a follower", () => {
  const following = Effect.map(setup, (hands) => ({
    ...hands,
    /** Follows runs that end with this payload, and returns their tokens. */
    follow: (runs: number, payload: string) =>
      Effect.replicateEffect(
        Effect.gen(function*() {
          const { fiber } = yield* hands.call()
          const { input: { token }, reply } = yield* hands.join.next
          reply(follows())
          yield* hands.send({ ...outcome(payload, Infinity), token })
          assert.strictEqual(yield* payloadOf(fiber), payload)
          return token
        }),
        runs
      )
  }))

  it.effect("R67: They are sent once they stand for 128 KB: not by a timer, not again, and not on closing", () =>
    Effect.gen(function*() {
      const { confirm, flights, follow } = yield* following
      const tokens = yield* follow(3, "x".repeat(32_768))
      yield* TestClock.adjust("1 minute")
      assert.isEmpty(confirm.calls)
      tokens.push(...yield* follow(1, "x".repeat(32_768)))
      const { fail, input } = yield* confirm.next
      assert.deepStrictEqual(input, tokens.map((token) => ({ id: "id", token })))
      fail()
      yield* follow(3, "x".repeat(32_768))
      yield* TestClock.adjust("1 minute")
      yield* flights.close
      assert.isEmpty(confirm.calls)
    }))

  it.effect("R67: Only outcomes of more than 4 KB in UTF-8 are confirmed", () =>
    Effect.gen(function*() {
      const { confirm, follow } = yield* following
      yield* follow(40, "x".repeat(4_096))
      const tokens = yield* follow(32, "日".repeat(1_366))
      assert.deepStrictEqual((yield* confirm.next).input.map(({ token }) => token), tokens)
    }))

  it.effect("R67: A fetched outcome is confirmed only when its reply has arrived", () =>
    Effect.gen(function*() {
      const { confirm, fetch, send, token } = yield* joined(follows())
      yield* send({ _tag: "Stored", token, finishedAt: 0 })
      const { reply } = yield* fetch.next
      assert.isEmpty(confirm.calls)
      reply(outcome("x".repeat(131_072)))
      assert.deepStrictEqual((yield* confirm.next).input, [{ id: "id", token }])
    }))
})

describe("a process that leads a flight", () => {
  it.effect("R51: Flights in different slots are renewed separately, so that none waits for another slot", () =>
    Effect.gen(function*() {
      const { call, flights, join, refresh } = yield* setup
      Object.assign(flights.store, { slotOf: (id: string) => id.length })
      for (const id of ["a", "bb", "c"]) {
        yield* call({ id })
        ;(yield* join.next).reply(leads())
      }
      yield* settleFibers
      yield* TestClock.adjust(ttlMillis / 2)
      const requests = [yield* refresh.next, yield* refresh.next]
      assert.sameMembers(requests.map(({ input }) => input.map(({ id }) => id).sort().join()), ["a,c", "bb"])
    }))

  it.effect("R32, R37: Callers get the outcome when Redis knows it, and a later call opens another flight at once", () =>
    Effect.gen(function*() {
      const { a, call, finish, join, token } = yield* joined(leads())
      yield* a.end("x")
      const finishing = yield* finish.next
      assert.deepInclude(finishing.input, { id: "id", token, payload: "x" })
      const b = yield* call()
      const next = yield* join.next
      assert.notStrictEqual(next.input.token, token)
      assert.strictEqual(next.input.replaces, token)
      assert.isTrue(yield* isWaiting(a.fiber))
      finishing.reply({ _tag: "Accepted" })
      assert.strictEqual(yield* payloadOf(a.fiber), "x")
      assert.isTrue(yield* isWaiting(b.fiber))
    }))

  it.effect("R33: Callers get the outcome at once when Redis cannot be reached, and followers when it is back", () =>
    Effect.gen(function*() {
      const { a, finish } = yield* joined(leads())
      yield* a.end("x")
      const first = yield* finish.next
      assert.isFalse(first.input.waitsForConnection)
      first.fail()
      assert.strictEqual(yield* payloadOf(a.fiber), "x")
      for (let i = 0; i < 3; i++) {
        yield* TestClock.adjust("2 seconds")
        const again = yield* finish.next
        assert.isTrue(again.input.waitsForConnection)
        if (i < 2) again.fail()
        else again.reply({ _tag: "Accepted" })
      }
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(finish.calls.length, 0)
    }))

  it.effect("G41, R38: A flight whose outcome Redis refuses is removed, and the leader's callers get the outcome", () =>
    Effect.gen(function*() {
      const { a, finish, refuse } = yield* joined(leads())
      yield* a.end("x")
      ;(yield* finish.next).fail("Refused")
      ;(yield* refuse.next).reply(undefined)
      assert.strictEqual(yield* payloadOf(a.fiber), "x")
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(finish.calls.length, 0)
    }))

  for (const code of ["READONLY", "LOADING", "CLUSTERDOWN", "TRYAGAIN", "BUSY", "NOREPLICAS", "MISCONF", "OOM"]) {
    const isFull = code === "OOM"
    it.effect(`R38: After ${code}, a leader ${isFull ? "gives its outcome up" : "sends its outcome again"}`, () =>
      Effect.gen(function*() {
        const { a, finish, refuse } = yield* joined(leads())
        const { cause, reason } = classify(new Error(`${code} not now`))
        assert.strictEqual(reason, "RefusedForNow")
        yield* a.end("x")
        ;(yield* finish.next).fail(reason, cause instanceof Error ? cause : undefined)
        assert.strictEqual(yield* payloadOf(a.fiber), "x")
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual([refuse.calls.length, finish.calls.length], isFull ? [1, 0] : [0, 1])
      }))
  }

  it.effect("G32, R31, R37: A job whose lease is lost has ended before its callers join again", () =>
    Effect.gen(function*() {
      const { call, join } = yield* setup
      const cleaned = yield* Deferred.make<void>()
      const a = yield* call({ cleanup: Deferred.await(cleaned) })
      const asked = yield* join.next
      asked.reply(leads())
      yield* settleFibers
      yield* TestClock.adjust(0.99 * ttlMillis - 7)
      assert.strictEqual(a.interrupted(), 0)
      yield* Effect.andThen(TestClock.adjust(10), settleFibers)
      assert.deepStrictEqual([a.interrupted(), join.calls.length], [1, 0])
      yield* Deferred.succeed(cleaned, undefined)
      const again = yield* join.next
      assert.notStrictEqual(again.input.token, asked.input.token)
      assert.strictEqual(again.input.replaces, asked.input.token)
    }))

  it.effect("R31: Callers of a job that ended too late move to the flight that is open by then", () =>
    Effect.gen(function*() {
      const { a, call, finish, flights, join } = yield* joined(leads())
      const [flight] = flights.live
      assert(flight?.state._tag === "Leading")
      // The event loop was blocked until after the deadline, and the job ends before the alarm rings.
      flight.state = { ...flight.state, lease: { ...flight.state.lease, deadline: new Deadline() } }
      yield* a.end("late")
      const b = yield* call()
      const second = yield* join.next
      ;(yield* finish.next).reply({ _tag: "Superseded" })
      yield* settleFibers
      assert.strictEqual(join.calls.length, 0)
      second.reply(leads())
      yield* settleFibers
      yield* b.finish("next")
      assert.deepStrictEqual([yield* payloadOf(a.fiber), yield* payloadOf(b.fiber)], ["next", "next"])
      assert.deepStrictEqual([a.started(), b.started()], [1, 1])
    }))

  it.effect("G45: A push that is interrupted in the moment in which it begins to lead is abandoned", () =>
    Effect.gen(function*() {
      const { finish, flights, join } = yield* setup
      const { push } = Fanout.make(flights, retention)
      const fiber = yield* Effect.forkChild(Effect.scoped(push("id", () => Effect.void)))
      ;(yield* join.next).reply(leads())
      // The answer starts the job, but the caller no longer receives that answer.
      yield* TestEdition.interruptFork(fiber)
      yield* settleFibers
      assert.include((yield* finish.next).input.payload, "Abandoned")
    }))

  it.effect("R32: A push that was completed while its lease was lost does not serve callers that came later", () =>
    Effect.gen(function*() {
      const { call, finish, flights, join, refresh } = yield* setup
      const { push } = Fanout.make(flights, retention)
      const outcomes: Array<unknown> = []
      const fiber = yield* Effect.forkChild(push("id", (exit) => Effect.sync(() => outcomes.push(exit))))
      ;(yield* join.next).reply(leads())
      const { complete } = yield* Fiber.join(fiber)
      yield* TestClock.adjust(ttlMillis / 3)
      ;(yield* refresh.next).reply([{ _tag: "Gone" }])
      const again = yield* join.next
      yield* TestClock.adjust(1)
      yield* complete(Exit.succeed(1))
      yield* TestClock.adjust(1)
      const late = yield* call()
      again.reply(leads())
      yield* settleFibers
      const finished = yield* finish.next
      assert.strictEqual(finished.input.payload, "[\"success\",1]")
      finished.reply({ _tag: "Accepted" })
      yield* settleFibers
      assert.deepStrictEqual(outcomes, [Exit.succeed(1)])
      assert.isTrue(yield* isWaiting(late.fiber))
      yield* join.next
    }).pipe(Effect.scoped))
})

describe("a process that follows a flight", () => {
  it.effect("R30: A message reaches a join that has no answer yet, and the answer does not undo it", () =>
    Effect.gen(function*() {
      const { call, join, leave, refresh, send } = yield* setup
      const a = yield* call()
      const asked = yield* join.next
      yield* send({ ...outcome("x"), token: asked.input.token })
      assert.strictEqual(yield* payloadOf(a.fiber), "x")
      asked.reply(follows())
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual([refresh.calls.length, leave.calls.length], [0, 0])
    }))

  it.effect("G19, R32: A caller that comes after the end of a job, but before the message, is in the next flight", () =>
    Effect.gen(function*() {
      const { a, call, join, send, token } = yield* joined(follows())
      yield* TestClock.adjust(1_000)
      const before = yield* call()
      yield* TestClock.adjust(500)
      const after = yield* call()
      // The job ended at 1,200 by the server's clock.
      yield* send({ ...outcome("x", 1_200), token })
      assert.deepStrictEqual([yield* payloadOf(a.fiber), yield* payloadOf(before.fiber)], ["x", "x"])
      assert.isTrue(yield* isWaiting(after.fiber))
      yield* join.next
    }))

  for (const [how, finishedAt] of [["ahead", 1_200 + 5_000], ["back", 1_200]] as const) {
    it.effect(`G83, R32: A caller after the end is in the next flight, though the server's clock stepped ${how}`, () =>
      Effect.gen(function*() {
        const { a, call, clock, join, send, token } = yield* joined(follows())
        yield* TestClock.adjust(1_200)
        // The job ends. This process knows the server's clock from before its step ahead, or from after its step back.
        if (how === "back") clock.serverIsAhead(-5_000)
        yield* TestClock.adjust(200)
        const after = yield* call()
        yield* TestClock.adjust(100)
        yield* send({ ...outcome("x", finishedAt), token })
        assert.strictEqual(yield* payloadOf(a.fiber), "x")
        assert.isTrue(yield* isWaiting(after.fiber))
        yield* join.next
      }))
  }

  for (const when of ["before", "after"]) {
    it.effect(`R32, R58: The clock of a new server does not date a caller that came just ${when} the failover`, () =>
      Effect.gen(function*() {
        const { a, call, clock, join, send, token } = yield* joined(follows())
        // The job ends at 1,000, and its message is lost. The next server's clock is 113 ms behind.
        const failOver = Effect.suspend(() => {
          clock.serverIsAhead(-113)
          return send({ _tag: "ServerChanged" })
        })
        yield* TestClock.adjust(1_020)
        if (when === "after") yield* failOver
        yield* TestClock.adjust(35)
        const late = yield* call()
        yield* TestClock.adjust(100)
        if (when === "before") yield* failOver
        yield* send({ ...outcome("x", 1_000), token })
        assert.strictEqual(yield* payloadOf(a.fiber), "x")
        assert.isTrue(yield* isWaiting(late.fiber))
        yield* join.next
      }))
  }

  it.effect("R32: The clock of a new server counts once the job has been found running there", () =>
    Effect.gen(function*() {
      const { call, refresh, send, token } = yield* joined(follows())
      const early = yield* call()
      yield* TestClock.adjust(100)
      yield* send({ _tag: "ServerChanged" })
      ;(yield* refresh.next).reply([follows()])
      yield* TestClock.adjust(100)
      const later = yield* call()
      yield* TestClock.adjust(100)
      yield* send({ ...outcome("x", 250), token })
      assert.deepStrictEqual([yield* payloadOf(early.fiber), yield* payloadOf(later.fiber)], ["x", "x"])
    }))

  it.effect("R58: A caller does not get the outcome that it has rejected from a flight that still follows that run", () =>
    Effect.gen(function*() {
      const { a, flights, join, send, token } = yield* joined(follows())
      const options = { keep: "1 minute", stale: "1 minute", accept: (value: number) => value !== 1 } as const
      const payload = `["success",1]`
      // The job ends while the cache is read, and the message about that is late.
      const found = { _tag: "Found", run: "leader", payload, ageMillis: 0, keepMillis: 60_000 }
      const cached = Effect.delay(Effect.succeed(found), 200)
      Object.assign(flights.store, { readCached: () => cached })
      const fiber = yield* Effect.forkChild(Fanout.make(flights, retention).fanout("id", Effect.succeed(2), options))
      yield* TestClock.adjust(300)
      yield* send({ ...outcome(payload, 100), token })
      assert.strictEqual(yield* payloadOf(a.fiber), payload)
      assert.isTrue(yield* isWaiting(fiber))
      assert.strictEqual((yield* join.next).input.rejects, "leader")
    }))

  it.effect("R58: A caller is not asked again about the outcome that it has rejected, if another's join finds it", () =>
    Effect.gen(function*() {
      const { flights, join } = yield* setup
      const cached = { _tag: "Cached", run: "leader", payload: `["success",1]` } as const
      const found = { ...cached, _tag: "Found", ageMillis: 0, keepMillis: 60_000 }
      Object.assign(flights.store, { readCached: () => Effect.succeed(found) })
      const { fanout, push } = Fanout.make(flights, retention)
      yield* Effect.forkChild(Effect.scoped(push("id", () => Effect.void, { keep: "1 minute" })))
      yield* settleFibers
      const ofPush = yield* join.next
      let asked = 0
      const options = { keep: "1 minute", stale: "1 minute", accept: () => ++asked < 0 } as const
      yield* Effect.forkChild(fanout("id", Effect.succeed(2), options))
      yield* settleFibers
      ofPush.reply(cached)
      yield* settleFibers
      assert.deepInclude((yield* join.next).input, { rejects: "leader", keepMillis: 60_000 })
      assert.strictEqual(asked, 1)
    }))

  it.effect("R32: An answer that finds the job running proves that earlier callers came in time", () =>
    Effect.gen(function*() {
      const { call, refresh, send, token } = yield* joined(follows())
      yield* TestClock.adjust(2_000)
      const b = yield* call()
      yield* TestClock.adjust(1_000)
      ;(yield* refresh.next).reply([follows()])
      yield* settleFibers
      // The message has a server time that looks far in the past.
      yield* send({ ...outcome("x", -1_000), token })
      assert.strictEqual(yield* payloadOf(b.fiber), "x")
    }))

  it.effect("G33, R34: A process that takes over runs the job of its first caller that is left", () =>
    Effect.gen(function*() {
      const { a, call, finish, refresh, send, token } = yield* joined(follows())
      const b = yield* call()
      const c = yield* call()
      yield* Fiber.interrupt(a.fiber)
      yield* send({ _tag: "Moved", token })
      ;(yield* refresh.next).reply([leads()])
      yield* settleFibers
      assert.deepStrictEqual([a.started(), b.started(), c.started()], [0, 1, 0])
      yield* b.end("x")
      const finishing = yield* finish.next
      assert.strictEqual(finishing.input.token, token)
      finishing.reply({ _tag: "Accepted" })
      assert.strictEqual(yield* payloadOf(c.fiber), "x")
    }))

  it.effect("G35, R25: A follower reads the flight again when messages stop or start to arrive", () =>
    Effect.gen(function*() {
      const { refresh, send } = yield* joined(follows())
      for (const _tag of ["Unsubscribed", "Subscribed"] as const) {
        yield* send({ _tag })
        ;(yield* refresh.next).reply([follows()])
        yield* settleFibers
      }
    }))

  it.effect("G38: A follower fetches an outcome that was too large for a message, again if that fails", () =>
    Effect.gen(function*() {
      const { a, fetch, refresh, send, token } = yield* joined(follows())
      yield* send({ _tag: "Stored", token, finishedAt: 0 })
      ;(yield* fetch.next).fail()
      yield* TestClock.adjust(1_000)
      ;(yield* refresh.next).reply([{ _tag: "Stored", finishedAt: 0 }])
      ;(yield* fetch.next).reply(outcome("large"))
      assert.strictEqual(yield* payloadOf(a.fiber), "large")
    }))

  it.effect("G41, R38: A follower learns that Redis refused the outcome", () =>
    Effect.gen(function*() {
      const { a, send, token } = yield* joined(follows())
      yield* send({ _tag: "Refused", token })
      assert.strictEqual(yield* payloadOf(a.fiber), "refused")
    }))

  it.effect("R16: A flight ends when its last caller leaves, and nothing of it stays in memory", () =>
    Effect.gen(function*() {
      const { a, flights, leave, refresh, token } = yield* joined(follows())
      yield* Fiber.interrupt(a.fiber)
      assert.strictEqual((yield* leave.next).input.token, token)
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(refresh.calls.length, 0)
      assert.strictEqual(flights.live.size + flights.open.size + flights.byToken.size, 0)
    }))
})

describe("a join", () => {
  it.effect("G36: A join that fails fails all its callers, and leaves until Redis confirms that", () =>
    Effect.gen(function*() {
      const { call, join, leave } = yield* setup
      const callers = [yield* call(), yield* call()]
      const asked = yield* join.next
      asked.fail()
      for (const { fiber } of callers) assert.strictEqual((yield* Effect.flip(Fiber.join(fiber)))._tag, "BackendError")
      ;(yield* leave.next).fail()
      yield* TestClock.adjust(200)
      assert.strictEqual((yield* leave.next).input.token, asked.input.token)
    }))

  it.effect("A cached outcome serves the callers that accept its age, and the others join again", () =>
    Effect.gen(function*() {
      const { call, join } = yield* setup
      const a = yield* call({ keepMillis: 1_000 })
      const strict = yield* call()
      const asked = yield* join.next
      assert.strictEqual(asked.input.keepMillis, 1_000)
      asked.reply({ _tag: "Cached", run: "r", payload: "old" })
      assert.strictEqual(yield* payloadOf(a.fiber), "old")
      assert.strictEqual((yield* join.next).input.keepMillis, 0)
      assert.isTrue(yield* isWaiting(strict.fiber))
    }))
})

describe("forged and stale messages", () => {
  it.effect("G21: A message with an unknown token, or about a flight that this process leads, changes nothing", () =>
    Effect.gen(function*() {
      const { a, flights, send, token } = yield* joined(leads())
      for (const one of ["nobody", "__proto__", "constructor", token]) {
        yield* send({ ...outcome("forged", 9e15), token: one })
        yield* send({ _tag: "Stored", token: one, finishedAt: 9e15 })
        yield* send({ _tag: "Moved", token: one })
        yield* send({ _tag: "Refused", token: one })
      }
      assert.isTrue(yield* isWaiting(a.fiber))
      assert.strictEqual(a.interrupted(), 0)
      yield* a.finish("x")
      assert.strictEqual(yield* payloadOf(a.fiber), "x")
      yield* send({ ...outcome("stale"), token })
      assert.strictEqual(flights.live.size, 0)
    }))
})

describe("a caller that is interrupted", () => {
  it.effect("R35: It can linger while its job runs, but not after that, when the next flight may be open", () =>
    Effect.gen(function*() {
      const { a, call } = yield* joined(leads())
      const left: Array<string> = []
      const early = yield* call({ onLeave: () => left.push("early") })
      const late = yield* call({ onLeave: () => left.push("late") })
      yield* Fiber.interrupt(early.fiber)
      yield* a.end("x")
      yield* call()
      yield* Fiber.interrupt(late.fiber)
      assert.deepStrictEqual(left, ["early"])
    }))

  it.effect("R35: It cannot linger in a flight that is already failing its callers", () =>
    Effect.gen(function*() {
      const { call, flights, join } = yield* setup
      const left: Array<string> = []
      // The flight stays open until its job has stopped.
      const a = yield* call({ cleanup: settleFibers })
      const b = yield* call({ onLeave: () => left.push("b") })
      ;(yield* join.next).reply(leads())
      yield* settleFibers
      a.fiber.addObserver(() => Edition.interrupt(b.fiber))
      yield* flights.close
      yield* Fiber.await(b.fiber)
      assert.isEmpty(left)
    }))
})

describe("a job that may run for one process alone", () => {
  for (const isAloneFirst of [true, false]) {
    it.effect(`G37, R31: Calls share the job that runs already, whether it runs for this process alone: ${isAloneFirst}`, () =>
      Effect.gen(function*() {
        const { call, join } = yield* setup
        const a = yield* call({ alone: isAloneFirst })
        if (!isAloneFirst) (yield* join.next).reply(leads())
        const b = yield* call({ alone: !isAloneFirst })
        assert.strictEqual(join.calls.length, 0)
        yield* isAloneFirst ? a.end("x") : a.finish("x")
        assert.deepStrictEqual([yield* payloadOf(a.fiber), yield* payloadOf(b.fiber)], ["x", "x"])
        assert.deepStrictEqual([a.started(), b.started()], [1, 0])
      }))
  }

  it.effect("G36: A process waits for Redis as long as one of its callers would not run the job alone", () =>
    Effect.gen(function*() {
      for (const waitsForConnection of [true, false]) {
        const { call, join, leave, refresh } = yield* setup
        const a = yield* call({ runsAlone: true })
        const asked = yield* join.next
        assert.isFalse(asked.input.waitsForConnection)
        asked.reply(follows())
        yield* Effect.andThen(settleFibers, TestClock.adjust(ttlMillis / 2))
        const refreshed = yield* refresh.next
        if (waitsForConnection) yield* call({ runsAlone: false })
        refreshed.fail()
        yield* settleFibers
        assert.strictEqual(a.started(), waitsForConnection ? 0 : 1)
        assert.deepStrictEqual(
          leave.calls.map(({ input }) => input.token),
          waitsForConnection ? [] : [asked.input.token]
        )
      }
    }))
})
