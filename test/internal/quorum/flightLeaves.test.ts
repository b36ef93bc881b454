/** Which members of a quorum get the `leave` of a flight, when the first member for its id does not store it. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Members } from "../../../src/internal/quorum/members.js"
import { QuorumFlights } from "../../../src/internal/quorum/quorumFlights.js"
import type { RetryQueue } from "../../../src/internal/timing/retryQueue.js"

const setup = () => {
  const quorum = { keeper: 1, left: new Array<number>() }
  const members = {
    all: [],
    started: { await: Effect.void },
    firstOf: () => 0,
    keeperOf: () => quorum.keeper,
    at: (member: number) => ({ store: { flights: { leave: () => Effect.sync(() => void quorum.left.push(member)) } } }),
    attempt: (effect: Effect.Effect<unknown>) => effect,
    memberTimeoutMillis: () => 100,
    broadcast: () => Effect.succeed({ received: new Map([[quorum.keeper, { _tag: "Follows" }]]) })
  }
  // SAFETY: a join that is answered and a leave use nothing else.
  return { quorum, flights: new QuorumFlights(members as unknown as Members, {} as RetryQueue) }
}

const returning = { id: "id", token: "A", returnsRevalidation: true }

it.effect("R56: On a quorum, a token that never joined gives up its revalidation at the member that stores the flight", () =>
  Effect.gen(function*() {
    const { flights, quorum } = setup()
    yield* flights.leave(returning)
    assert.deepStrictEqual(quorum.left, [1])
  }))

it.effect("R56: On a quorum, a token gives up its revalidation at the member that stores the flight, and also leaves where it joined", () =>
  Effect.gen(function*() {
    const { flights, quorum } = setup()
    const terms = { ttlMillis: 1_000, keepMillis: 0, acceptsFailure: false, waitsForConnection: true }
    yield* flights.join({ id: "id", token: "A", replaces: undefined, isWanted: () => true, ...terms })
    quorum.keeper = 2
    yield* flights.leave(returning)
    assert.sameMembers(quorum.left, [1, 2])
  }))
