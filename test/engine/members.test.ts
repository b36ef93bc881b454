/** How a process chooses among the servers of a quorum, and moves a flight from one to the next. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../src/DlockError.js"
import { makeAlarm } from "../../src/internal/engine/agenda.js"
import { makeDepartures } from "../../src/internal/engine/departures.js"
import * as Limits from "../../src/internal/engine/limits.js"
import { givenUp } from "../../src/internal/port/errors.js"
import type { FlightEvent, FlightStore, JoinAnswer, Stores } from "../../src/internal/port/store.js"
import { askMajority, Members, Refusals } from "../../src/internal/quorum/members.js"
import { QuorumFlights } from "../../src/internal/quorum/quorumFlights.js"
import { settleFibers } from "./handStore.js"

const commandTimeoutMillis = 5_000
const ttlMillis = 3_000
const leads = { _tag: "Leads", remainingMillis: ttlMillis, followers: 0 } as const

/** Three members. Those that are not silent answer at once. */
const setup = Effect.gen(function*() {
  const silent = new Set<number>()
  const asked: Array<string> = []
  let joined: JoinAnswer = leads
  const answer = <A>(member: number, what: string, value: A): Effect.Effect<A> =>
    Effect.suspend(() => {
      asked.push(`${what} at ${member}`)
      return silent.has(member) ? Effect.never : Effect.succeed(value)
    })
  const flightsOf = (member: number): Partial<FlightStore> => ({
    probe: Effect.void,
    join: ({ token }) => answer(member, `join ${token}`, joined),
    // A silent member can still receive it.
    leave: ({ token }) => Effect.sync(() => void asked.push(`leave ${token} at ${member}`)),
    refresh: (items) => answer(member, "refresh", items.map(() => leads)),
    serverMillisAtMost: (_id, localMillis) => localMillis
  })
  const all = [0, 1, 2].map((member) => ({
    name: `member ${member}`,
    id: () => String(member),
    // SAFETY: nothing else of it is used here.
    store: { servers: answer(member, "servers", []), flights: flightsOf(member) } as unknown as Stores,
    isOpen: () => true
  }))
  const run = yield* Effect.flatMap(FiberSet.make<void>(), (set) => FiberSet.runtime(set)())
  const clock = yield* Effect.clockWith(Effect.succeed)
  const members = new Members(all, clock, commandTimeoutMillis, (effect) => void run(Effect.interruptible(effect)))
  members.begin(yield* makeAlarm(() => members.ring()))
  yield* settleFibers
  const flights = new QuorumFlights(members, yield* makeDepartures)
  const join = (token: string) =>
    flights.join({ id: "id", token, gaveUp: undefined, ttlMillis, keepMillis: 0, patient: true })
  const first = members.anchorOf("id")!
  const follow = (token: string) => {
    joined = { _tag: "Follows", remainingMillis: ttlMillis, leaderEndsMillis: ttlMillis }
    return join(token)
  }
  return { asked, flights, follow, join, members, silent, first }
})

/** Longer than a process waits for a silent member. */
const patience = Effect.repeat(Effect.andThen(TestClock.adjust(200), settleFibers), { times: 3 })

describe("a flight in a quorum", () => {
  it.effect("A flight moves to another server with a new token when its server is silent, and returns when that answers", () =>
    Effect.gen(function*() {
      const { asked, first, join, members, silent } = yield* setup
      silent.add(first)
      const joining = yield* Effect.forkChild(join("A"))
      yield* patience
      assert.strictEqual((yield* Fiber.join(joining))._tag, "Gone")
      assert.notStrictEqual(members.anchorOf("id"), first)
      assert.strictEqual((yield* join("B"))._tag, "Leads")
      assert.include(asked, `leave A at ${first}`)
      silent.clear()
      yield* Effect.andThen(TestClock.adjust(2_000), settleFibers)
      assert.strictEqual(members.anchorOf("id"), first)
    }))

  it.effect("A process leaves a server that did not answer its refresh, because it could lead there later", () =>
    Effect.gen(function*() {
      const { asked, first, flights, follow, silent } = yield* setup
      yield* follow("A")
      silent.add(first)
      const refreshing = yield* Effect.forkChild(flights.refresh([{ id: "id", token: "A", ttlMillis }], true))
      yield* patience
      assert.deepStrictEqual((yield* Fiber.join(refreshing)).map(({ _tag }) => _tag), ["Gone"])
      assert.include(asked, `leave A at ${first}`)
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

describe("a request for a majority, such as `inspect`", () => {
  /** Each member answers after its time. Returns which of them counted, or the reason of the failure, and when. */
  const askWith = (millis: ReadonlyArray<number>, meanwhile = (_: Members): Effect.Effect<unknown> => Effect.void) =>
    Effect.gen(function*() {
      const { members } = yield* setup
      const takes = new Map(members.all.map(({ store }, member) => [store, millis[member]!]))
      const start = members.now()
      const asking = yield* askMajority(members, { key: "key" }, (store) => Effect.sleep(takes.get(store)!)).pipe(
        Effect.match({ onSuccess: (got) => [...got.keys()], onFailure: ({ reason }) => reason }),
        Effect.map((answer) => ({ answer, after: members.now() - start })),
        Effect.forkChild
      )
      yield* Effect.andThen(settleFibers, Effect.forkChild(meanwhile(members)))
      yield* Effect.repeat(Effect.andThen(settleFibers, TestClock.adjust(100)), { times: 60 })
      return yield* Fiber.join(asking)
    })
  const never = 1_000_000

  it.effect("G54: A slow majority has all of `commandTimeout`", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* askWith([4_000, 4_100, 4_200]), { answer: [0, 1, 2], after: 4_200 })
      const { after, answer } = yield* askWith([100, never, never])
      assert.strictEqual(answer, "Timeout")
      assert.closeTo(after, commandTimeoutMillis, Limits.readMillis)
    }))

  it.effect("G54: It has that time even if it was too slow for a lock with a short ttl meanwhile", () =>
    Effect.gen(function*() {
      const vote = (members: Members) =>
        members.ask({ members: [0, 1, 2], send: () => Effect.never, withinMillis: 100 })
      assert.deepStrictEqual(yield* askWith([700, 800, never], vote), { answer: [0, 1], after: 800 })
    }))

  it.effect("A silent server delays the answer of a majority by half a second", () =>
    Effect.gen(function*() {
      const { after, answer } = yield* askWith([100, 1_000, never])
      assert.deepStrictEqual(answer, [0, 1])
      assert.closeTo(after, 1_500, Limits.readMillis)
    }))
})

it.effect("R47: A vote that was given up does not count against its server, but a lost connection does", () =>
  Effect.gen(function*() {
    const { members } = yield* setup
    const failWith = (cause: Error) => {
      const error = new BackendError({ operation: "acquire", reason: "Unreachable", outcome: "Unknown", cause })
      return members.ask({ members: [0], send: () => Effect.fail(error), withinMillis: 100 })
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
