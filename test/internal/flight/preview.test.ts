/** Which parts the viewers of a following process see. The simulation seldom replaces a run between two of its refreshes. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { FlightState } from "../../../src/internal/flight/flightMachine.js"
import { Preview } from "../../../src/internal/flight/preview.js"
import type { FlightStore } from "../../../src/internal/port/flightStore.js"
import { settleFibers } from "../lease/fakeStore.js"
import { follows, setup } from "./fakeFlights.js"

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

it("R91: A leader sends no page for a malformed index", () => {
  const relayed: Array<string> = []
  const store = { relay: ({ body }: { body: string }) => (relayed.push(body), Effect.never) } as unknown as FlightStore
  const state = { _tag: "Leading", lease: { token: "leader" } } as FlightState
  const flight = { id: "id", callers: new Map(), state, job: {} }
  const preview = new Preview({ store, subscribed: true, fork: () => {} }, flight)
  preview.record()("part")
  for (const index of ["many", "-1", "0.5", "0"]) preview.onRelayed("follower", index)
  assert.deepStrictEqual(relayed, ["0\npart"])
})
