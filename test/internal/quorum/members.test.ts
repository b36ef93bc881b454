/** How a process chooses among the servers of a quorum, and moves a flight from one to the next. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../src/DlockError.js"
import { givenUp } from "../../../src/internal/port/errors.js"
import type { FlightEvent, FlightStore, JoinAnswer } from "../../../src/internal/port/flightStore.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import { Members } from "../../../src/internal/quorum/members.js"
import { queryMajority } from "../../../src/internal/quorum/queries.js"
import { QuorumFlights } from "../../../src/internal/quorum/quorumFlights.js"
import { Refusals } from "../../../src/internal/quorum/refusals.js"
import { makeAlarm } from "../../../src/internal/timing/alarm.js"
import * as Limits from "../../../src/internal/timing/limits.js"
import { makeRetryQueue } from "../../../src/internal/timing/retryQueue.js"
import { settleFibers } from "../lease/fakeStore.js"

const commandTimeoutMillis = 5_000
const ttlMillis = 3_000
const leads = { _tag: "Leads", remainingMillis: ttlMillis, followers: 0, isForgotten: false } as const

const ages = { keepMillis: 1, staleMillis: 0, maxAgeMillis: 1 }
const read = { id: "id", ...ages, acceptsFailure: false, ttlMillis, waitsForConnection: true }

const never = 1_000_000

/** Three members. `takes` has their response times. A member counts as connected once it has answered. */
const setupWith = (takes: Array<number>) =>
  Effect.gen(function*() {
    const connected = new Set<number>()
    const asked: Array<string> = []
    let joined: JoinAnswer = leads
    const answer = <A>(member: number, what: string, value: A): Effect.Effect<A> =>
      Effect.suspend(() => {
        asked.push(`${what} at ${member}`)
        const answered = Effect.as(Effect.sync(() => connected.add(member)), value)
        return takes[member] ? Effect.delay(answered, takes[member]) : answered
      })
    const flightsOf = (member: number): Partial<FlightStore> => ({
      probe: Effect.void,
      join: ({ onSend, token }) => {
        onSend?.()
        return answer(member, `join ${token}`, joined)
      },
      readCached: () => answer(member, "readCached", { _tag: "Gone" } as const),
      // A silent member can still receive it.
      leave: ({ token }) => Effect.sync(() => void asked.push(`leave ${token} at ${member}`)),
      refresh: (items) => answer(member, "refresh", items.map(() => leads)),
      finish: ({ token }) => answer(member, `finish ${token}`, { _tag: "Accepted" } as const),
      serverMillisAtMost: (_id, localMillis) => localMillis
    })
    const all = [0, 1, 2].map((member) => ({
      name: `member ${member}`,
      id: () => String(member),
      // SAFETY: nothing else of it is used here.
      store: {
        servers: answer(member, "servers", []),
        flights: flightsOf(member)
      } as unknown as Stores,
      isOpen: () => connected.has(member)
    }))
    const run = yield* Effect.flatMap(FiberSet.make<void>(), (set) => FiberSet.runtime(set)())
    const clock = yield* Effect.clockWith(Effect.succeed)
    const members = new Members(all, clock, commandTimeoutMillis, (effect) => void run(Effect.interruptible(effect)))
    members.start(yield* makeAlarm(() => members.onAlarm()))
    yield* settleFibers
    const flights = new QuorumFlights(members, yield* makeRetryQueue)
    const join = (token: string, isWanted = () => true) =>
      flights.join({
        id: "id",
        token,
        replaces: undefined,
        isWanted,
        ttlMillis,
        keepMillis: 0,
        acceptsFailure: false,
        waitsForConnection: true
      })
    const first = members.orderOf("id")[0]!
    const follow = (token: string) => {
      joined = { _tag: "Follows", remainingMillis: ttlMillis, leaderEndsMillis: ttlMillis, isForgotten: false }
      return join(token)
    }
    return { asked, flights, follow, join, members, first, takes }
  })

const setup = Effect.suspend(() => setupWith([0, 0, 0]))

/** Runs the effect while the clock advances. Returns its value or the reason of its failure, and the time it took. */
const timed = <A>(members: Members, effect: Effect.Effect<A, BackendError>) =>
  Effect.gen(function*() {
    const start = members.now()
    const fiber = yield* Effect.forkChild(Effect.match(effect, { onSuccess: (a) => a, onFailure: (e) => e.reason }))
    yield* settleFibers
    while ((yield* TestEdition.poll(fiber))._tag === "None") {
      assert.isBelow(members.now() - start, 3 * commandTimeoutMillis)
      yield* Effect.andThen(TestClock.adjust(50), settleFibers)
    }
    return [yield* Fiber.join(fiber), members.now() - start] as const
  })

/** Longer than a process waits for a silent member. */
const patience = Effect.repeat(Effect.andThen(TestClock.adjust(200), settleFibers), { times: 3 })

describe("a flight in a quorum", () => {
  it.effect("A flight moves to another server with a new token when its server is silent, and returns when that answers", () =>
    Effect.gen(function*() {
      const { asked, first, join, members, takes } = yield* setup
      takes[first] = never
      const joining = yield* Effect.forkChild(join("A"))
      yield* patience
      assert.strictEqual((yield* Fiber.join(joining))._tag, "Gone")
      assert.notStrictEqual(members.keeperOf("id"), first)
      assert.strictEqual((yield* join("B"))._tag, "Leads")
      assert.include(asked, `leave A at ${first}`)
      takes[first] = 0
      yield* Effect.andThen(TestClock.adjust(2_000), settleFibers)
      assert.strictEqual(members.keeperOf("id"), first)
    }))

  it.effect("G36, R66: A read of the cache adds no wait to that of a join while all servers are silent", () =>
    Effect.gen(function*() {
      const cold = yield* setupWith([never, never, never])
      assert.deepStrictEqual(yield* timed(cold.members, cold.flights.readCached(read)), [{ _tag: "Gone" }, 0])
      const { flights, join, members, takes } = yield* setup
      takes.fill(never)
      const [reason, took] = yield* timed(members, Effect.andThen(flights.readCached(read), join("A")))
      assert.isString(reason)
      assert.isBelow(took, 1.1 * commandTimeoutMillis)
    }))

  it.effect("R42: A flight stays at a server whose grace turns locks away, because other processes may not know of that", () =>
    Effect.gen(function*() {
      const { asked, first, flights, join, members } = yield* setup
      members.noteGrace(first, ttlMillis)
      assert.notStrictEqual(members.anchorOf("id"), first)
      asked.length = 0
      yield* flights.readCached(read)
      yield* join("A")
      yield* flights.leave({ id: "id", token: "B", returnsRevalidation: true })
      assert.deepStrictEqual(asked, [`readCached at ${first}`, `join A at ${first}`, `leave B at ${first}`])
    }))

  it.effect("A process leaves a server that did not answer its refresh, because it could lead there later", () =>
    Effect.gen(function*() {
      const { asked, first, flights, follow, takes } = yield* setup
      yield* follow("A")
      takes[first] = never
      const refreshing = yield* Effect.forkChild(flights.refresh([{ id: "id", token: "A", ttlMillis }], true))
      yield* patience
      assert.deepStrictEqual((yield* Fiber.join(refreshing)).map(({ _tag }) => _tag), ["Gone"])
      assert.include(asked, `leave A at ${first}`)
    }))

  it.effect("R33: Callers that have the outcome do not wait long for a silent server, which gets it again", () =>
    Effect.gen(function*() {
      const { asked, first, flights, join, members, takes } = yield* setup
      // The flight is not at the first server, so the repetition must remember where it is.
      members.refuse(first, "id")
      const member = members.keeperOf("id")!
      yield* join("A")
      const request = {
        id: "id",
        token: "A",
        payload: "",
        keepMillis: 0,
        staleMillis: 0,
        isFailure: false,
        retentionMillis: 1
      }
      takes[member] = 2_000
      const [reason, millis] = yield* timed(members, flights.finish({ ...request, waitsForConnection: false }))
      assert.strictEqual(reason, "Timeout")
      assert.isBelow(millis, 500)
      yield* Effect.andThen(TestClock.adjust(2_000), settleFibers)
      assert.deepStrictEqual(yield* timed(members, flights.finish({ ...request, waitsForConnection: true })), [
        { _tag: "Accepted" },
        2_000
      ])
      assert.deepStrictEqual(asked.filter((one) => one.startsWith("finish")), Array(2).fill(`finish A at ${member}`))
    }))

  it.effect("A flight accepts messages only from the server where it is", () =>
    Effect.gen(function*() {
      const { asked, first, flights, join } = yield* setup
      yield* join("A")
      const event: FlightEvent = { _tag: "Outcome", token: "A", payload: "", finishedAt: 0 }
      const other = (first + 1) % 3
      assert.isUndefined(flights.translate(other, event))
      yield* flights.refresh([{ id: "id", token: "A", ttlMillis }], true)
      assert.include(asked, `refresh at ${first}`)
      assert.deepStrictEqual(flights.translate(first, event), event)
    }))
})

describe("a call that does not wait for a lock in a quorum", () => {
  it.effect("R42: A call without `wait` waits until a majority knows its grace, and not for the last server", () =>
    Effect.gen(function*() {
      const { members } = yield* setup
      const latches = members.all.map(() => Latch.makeUnsafe(false))
      const of = new Map(members.all.map(({ store }, i) => [store, latches[i]!]))
      const ready = yield* Effect.forkChild(members.untilMajority((store) => of.get(store)!.await))
      yield* latches[1]!.open
      yield* settleFibers
      assert.strictEqual((yield* TestEdition.poll(ready))._tag, "None")
      yield* latches[2]!.open
      yield* Fiber.join(ready)
    }))
})

describe("a quorum whose servers are slow", () => {
  const joinsIn = (asked: ReadonlyArray<string>) => asked.filter((one) => one.startsWith("join"))
  const inspect = (members: Members) =>
    Effect.map(queryMajority(members, { key: "key" }, ({ servers }) => servers), (got) => [...got.keys()].sort())

  it.effect("R24: A flight stays on its server when all servers become slow", () =>
    Effect.gen(function*() {
      const { asked, first, flights, join, members, takes } = yield* setup
      takes.fill(700)
      assert.deepStrictEqual(yield* timed(members, join("A")), [leads, 700])
      // Waits for the measurement that the join started. The refresh would share it.
      yield* patience
      takes.fill(2_500)
      const refresh = flights.refresh([{ id: "id", token: "A", ttlMillis }], true)
      assert.deepStrictEqual(yield* timed(members, refresh), [[leads], 2_500])
      assert.deepStrictEqual(joinsIn(asked), [`join A at ${first}`])
      assert.strictEqual(members.anchorOf("id"), first)
    }))

  it.effect("R24: A silent server counts as a no when it takes three times as long as a slow majority", () =>
    Effect.gen(function*() {
      const { first, join, members, takes } = yield* setup
      takes.fill(400)[first] = never
      assert.deepStrictEqual(yield* timed(members, join("A")), [{ _tag: "Gone" }, 1_250])
      assert.isFalse(members.isReady(first))
    }))

  it.effect("A server that was silent is used again when it is as slow as the others", () =>
    Effect.gen(function*() {
      const { first, join, members, takes } = yield* setup
      takes[first] = never
      yield* timed(members, join("A"))
      takes.fill(400)
      yield* timed(members, Effect.andThen(inspect(members), Effect.sleep(2_000)))
      assert.isTrue(members.isReady(first))
    }))

  it.effect("The first flight waits for its own server, although another one connects earlier", () =>
    Effect.gen(function*() {
      const { first } = yield* setup
      const { asked, join, members } = yield* setupWith([0, 1, 2].map((member) => member === first ? 900 : 600))
      yield* timed(members, Effect.andThen(Effect.sleep(650), join("A")))
      assert.deepStrictEqual(joinsIn(asked), [`join A at ${first}`])
    }))

  it.effect("R47: A token that leaves while it waits for connections does not join", () =>
    Effect.gen(function*() {
      const { asked, join, members } = yield* setupWith([600, 600, 600])
      let isWanted = true
      const left = Effect.delay(Effect.sync(() => isWanted = false), 100)
      yield* timed(members, Effect.all([join("A", () => isWanted), left], { concurrency: 2 }))
      assert.deepStrictEqual(joinsIn(asked), [])
    }))

  it.effect("A thousand late requests share one measurement of the servers", () =>
    Effect.gen(function*() {
      const { asked, join, members, takes } = yield* setup
      takes.fill(700)
      asked.length = 0
      const joins = Array.from({ length: 1_000 }, (_, i) => join(`token ${i}`))
      yield* timed(members, Effect.all(joins, { concurrency: "unbounded" }))
      assert.lengthOf(asked.filter((one) => one.startsWith("servers")), 3)
    }))

  it.effect("G54: `inspect` waits for a slow majority, and half a second more for a silent server", () =>
    Effect.gen(function*() {
      const { members, takes } = yield* setup
      takes.splice(0, 3, 4_000, 4_100, 4_200)
      assert.deepStrictEqual(yield* timed(members, inspect(members)), [[0, 1, 2], 4_200])
      takes.splice(0, 3, 100, 1_000, never)
      assert.deepStrictEqual(yield* timed(members, inspect(members)), [[0, 1], 1_550])
    }))

  it.effect("G54: A call fails after `commandTimeout` when a majority is silent, and not after twice that time", () =>
    Effect.gen(function*() {
      const { join, members, takes } = yield* setup
      takes.fill(never)
      assert.deepStrictEqual(yield* timed(members, join("A")), ["Timeout", commandTimeoutMillis + 50])
      const cold = yield* setupWith([never, never, never])
      const [reason, took] = yield* timed(cold.members, cold.join("A"))
      assert.strictEqual(reason, "Unreachable")
      assert.isAtMost(took, commandTimeoutMillis + Limits.startupWaitMillis + 100)
    }))
})

it.effect("R47: A vote that was given up does not count against its server, but a lost connection does", () =>
  Effect.gen(function*() {
    const { members } = yield* setup
    const failWith = (cause: Error) => {
      const error = new BackendError({ operation: "acquire", reason: "Unreachable", outcome: "Unknown", cause })
      return members.broadcast({ members: [0], send: () => Effect.fail(error), withinMillis: 100 })
    }
    yield* failWith(givenUp)
    assert.isTrue(members.isReady(0))
    yield* failWith(new Error("lost the connection"))
    assert.isFalse(members.isReady(0))
  }))

it("A server that refuses a vote causes one warning", () => {
  let warnings = 0
  const refusals = new Refusals(() => 0, () => void warnings++)
  const cause = new Error("NOPERM this user has no permissions to run the 'evalsha' command")
  refusals.warn("server", new BackendError({ operation: "acquire", reason: "Refused", outcome: "Unknown", cause }))
  assert.strictEqual(warnings, 1)
})
