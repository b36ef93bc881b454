/** How a quorum asks its members for votes. */
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { Inbox } from "../../../src/internal/port/inbox.js"
import type { Acquired, EarlyAnswers, Store } from "../../../src/internal/port/store.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import { Ballot } from "../../../src/internal/quorum/ballot.js"
import { requestFor } from "../../../src/internal/quorum/election.js"
import * as QuorumStore from "../../../src/internal/quorum/quorumStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { granted, heldFor, settleFibers, ttlMillis, waiting } from "../lease/fakeStore.js"

const answered = (answer: Acquired["answer"]) => Effect.succeed({ answer, formerLimits: [] })

/** Queues the token "waiter", and never votes for it. Grants all others. */
const member = (name: string) => {
  const used: Pick<Store, "acquire" | "inbox" | "probe" | "refresh" | "servers"> = {
    inbox: new Inbox(),
    probe: Effect.void,
    servers: Effect.succeed([]),
    acquire: ({ token, wait }) => token !== "waiter" ? answered(granted(7)) : wait ? answered(waiting()) : Effect.never,
    refresh: ({ items }) => Effect.succeed(items.map(() => heldFor()))
  }
  // SAFETY: nothing else of it is used here.
  const store = { ...used, flights: { inbox: new Inbox(), probe: Effect.void } } as unknown as Stores
  return { name, id: () => name, isOpen: () => true, store }
}

it.effect("R24, R51: The answer for a holder does not wait for the election of a waiter in its batch", () =>
  Effect.gen(function*() {
    const members = ["a", "b", "c"].map(member)
    const store = yield* QuorumStore.make({
      members,
      commandTimeout: Duration.seconds(5),
      whyNotIndependent: () => undefined
    })
    const items = ["waiter", "holder"].map((token) => (
      { target: { kind: "lock", key: token }, token, ttlMillis, livenessMillis: ttlMillis } as const
    ))
    for (const { target, ...item } of items) {
      const claims = [{ ...target, permits: 1, limit: 1 }]
      yield* store.acquire({
        ...item,
        claims,
        isWanted: () => true,
        delayMillis: 0,
        wait: true,
        subscribed: true,
        metadata: ""
      })
    }
    let early: EarlyAnswers = []
    yield* Effect.forkChild(store.refresh({ items, subscribed: true, onEarly: (answers) => early = answers }))
    yield* settleFibers
    assert.deepStrictEqual(early.map((answer) => answer?._tag), [undefined, "Held"])
  }).pipe(Effect.scoped))

it.effect("R82: If only the anchor has granted a call that does not wait, the leave there is that call's work", () =>
  Effect.gen(function*() {
    const left = Latch.makeUnsafe(false)
    const refused = answered({ _tag: "Refused", blockers: [{ key: "k", holder: undefined }] })
    const members = ["a", "b", "c"].map(member).map(({ store, ...member }) => ({
      ...member,
      store: {
        ...store,
        // Only the request for a vote has a fence.
        acquire: ({ fence }) => fence === undefined ? answered(granted(7)) : refused,
        leave: (items) => Effect.as(left.await, items.map(() => ({ _tag: "Left", was: "Holder" } as const)))
      } satisfies Stores
    }))
    const store = yield* QuorumStore.make({
      members,
      commandTimeout: Duration.seconds(5),
      whyNotIndependent: () => undefined
    })
    const pending: Array<Promise<void>> = []
    const dlock = yield* Assembly.make(store, { waitUntil: (work) => pending.push(work) })
    const result = yield* dlock.withLockIfAvailable(Effect.void, "k")
    yield* Effect.andThen(left.open, Effect.promise(() => Promise.all(pending)))
    assert.deepStrictEqual([result._tag, pending.length], ["None", 1])
  }).pipe(Effect.scoped))

it("R47: A vote outlives the request of the engine, until the token leaves that member or the quorum", () => {
  const terms = { ttlMillis, livenessMillis: ttlMillis, delayMillis: 0, wait: true, subscribed: true, metadata: "" }
  const ballot = new Ballot({ token: "A", claims: [], isWanted: () => false, ...terms }, 0)
  let hasLeft = false
  const votes = [1, 2].map((member) => requestFor({ isWanted: () => !hasLeft }, ballot, member))
  const wanted = () => votes.map(({ isWanted }) => isWanted())
  assert.deepStrictEqual(wanted(), [true, true])
  ballot.forgetName(1)
  ballot.nameFor(1)
  assert.deepStrictEqual(wanted(), [false, true])
  hasLeft = true
  assert.deepStrictEqual(wanted(), [false, false])
})
