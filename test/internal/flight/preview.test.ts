/** Which parts the viewers of a following process see. The simulation seldom replaces a run between two of its refreshes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type { FlightState } from "../../../src/internal/flight/flightMachine.js"
import { Preview } from "../../../src/internal/flight/preview.js"
import type { FlightStore } from "../../../src/internal/port/flightStore.js"
import { settleFibers, ttlMillis } from "../lease/fakeStore.js"
import { follows, isWaiting, outcome, setup } from "./fakeFlights.js"

it.effect("R91: A new viewer of a follower sees no part until Redis has named the leader", () =>
  Effect.gen(function*() {
    const { call, join, relay, send } = yield* setup
    const view = Effect.suspend(() => {
      const seen = new Set<string>()
      return Effect.as(call({ viewer: { show: (parts) => parts.forEach((part) => seen.add(part)) } }), seen)
    })
    const first = yield* view
    const { input: { token }, reply } = yield* join.next
    reply(follows())
    /** The first answer names the leader, and the second request reaches it. */
    const hearFrom = Effect.fnUntraced(function*(leader: string, part: string) {
      for (const _ of ["names", "reaches"]) (yield* relay.next).reply({ leader, gone: [] })
      yield* settleFibers
      yield* send({ _tag: "Relayed", token, sender: leader, body: `0\n${part}` })
    })
    yield* hearFrom("old leader", "forgotten")
    assert.deepStrictEqual([...first], ["forgotten"])

    const second = yield* view
    yield* hearFrom("new leader", "fresh")
    assert.deepStrictEqual([...second], ["fresh"])
  }))

describe("R91: A refresh that learns of a failure", () => {
  const failure = `["failure","exit 1"]`

  const overtaking = (payload: string) =>
    Effect.gen(function*() {
      const { call, join, refresh, relay, send } = yield* setup
      let seen: ReadonlyArray<string> = []
      const { fiber } = yield* call({ viewer: { show: (parts) => seen = [...parts] } })
      const { input: { token }, reply } = yield* join.next
      reply(follows())
      for (const _ of ["names", "reaches"]) (yield* relay.next).reply({ leader: "leader", gone: [] })
      yield* TestClock.adjust(Math.ceil(ttlMillis / 3))
      ;(yield* refresh.next).reply([outcome(payload)])
      yield* settleFibers
      return { fiber, send, token, seen: () => seen }
    })

  it.effect("waits for the last page, and the message behind it", () =>
    Effect.gen(function*() {
      const { fiber, seen, send, token } = yield* overtaking(failure)
      yield* send({ _tag: "Relayed", token, sender: "leader", body: "0\nlast line" })
      yield* send({ ...outcome(failure), token })
      assert.deepStrictEqual([(yield* Fiber.join(fiber)).payload, seen()], [failure, ["last line"]])
    }))

  it.effect("counts after a second if both are lost", () =>
    Effect.gen(function*() {
      const { fiber } = yield* overtaking(failure)
      yield* TestClock.adjust(1_000)
      assert.strictEqual((yield* Fiber.join(fiber)).payload, failure)
    }))

  it.effect("does not wait if it is a success, which has all parts", () =>
    Effect.gen(function*() {
      assert.isFalse(yield* isWaiting((yield* overtaking(`["success",[]]`)).fiber))
    }))
})

/** A leader whose pages are never answered. */
const leading = () => {
  const relayed: Array<string> = []
  const store = { relay: ({ body }: { body: string }) => (relayed.push(body), Effect.never) } as unknown as FlightStore
  const state = { _tag: "Leading", lease: { token: "leader" } } as FlightState
  const flight = { id: "id", callers: new Map(), state, job: {} }
  const preview = new Preview({ store, subscribed: true, fork: () => {} }, flight)
  return { preview, record: preview.record(), relayed }
}

it("R91: A late follower gets one short page at a time, and before a failure a long one", () => {
  const { preview, record, relayed } = leading()
  for (let i = 0; i < 200; i++) record("x".repeat(8_191))
  preview.onRelayed("follower", "0")
  record("more")
  preview.sendLastPages()
  assert.deepStrictEqual(relayed.map((page) => page.split("\n").length - 1), [8, 128])
})

it("R91: A part that is longer than a page travels by itself", () => {
  const { preview, record, relayed } = leading()
  for (const length of [500_000, 1]) record("x".repeat(length))
  preview.onRelayed("follower", "0")
  assert.deepStrictEqual(relayed.map(({ length }) => length), ["0\n".length + 500_000])
})

it("R91: A leader sends no page for a malformed index", () => {
  const { preview, record, relayed } = leading()
  record("part")
  for (const index of ["many", "-1", "0.5", "0"]) preview.onRelayed("follower", index)
  assert.deepStrictEqual(relayed, ["0\npart"])
})
