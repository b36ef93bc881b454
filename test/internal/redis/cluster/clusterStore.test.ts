/** A refresh that the store of a cluster splits by slot. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Inbox } from "../../../../src/internal/port/inbox.js"
import type { Stores } from "../../../../src/internal/port/stores.js"
import { ClusterStore } from "../../../../src/internal/redis/cluster/clusterStore.js"
import * as ConfirmedStore from "../../../../src/internal/redis/leases/replicas.js"
import { heldFor, settleFibers, setup, ttlMillis, waiting } from "../../lease/fakeStore.js"

it.effect("R49, R51: On a cluster, answers that need no confirmation do not wait for a lease in their slot", () =>
  Effect.gen(function*() {
    const { refresh, store } = yield* setup
    // SAFETY: nothing else of it is used here.
    const node = ConfirmedStore.make(store as Stores, { confirm: () => Effect.never }, ({ key }) => key)
    const cluster = new ClusterStore(
      { run: (_, command) => command(node, true), storeOf: () => node, stores: () => new Map() },
      { inbox: new Inbox(), flightInbox: new Inbox(), probe: Effect.void },
      (_, key) => Number(key[0]),
      true
    )
    const target = (key: string) => ({ kind: "lock", key } as const)
    const items = ["2 lost", "1 held", "2 held", "1 waits"].map((key) => (
      { target: target(key), token: key, ttlMillis, livenessMillis: ttlMillis }
    ))
    let early: ReadonlyArray<string | undefined> = []
    yield* Effect.forkChild(cluster.refresh({
      items,
      subscribed: true,
      also: [target("2 other")],
      onEarly: (all) => early = all.map((one) => one?._tag)
    }))
    const [first, second] = [yield* refresh.next, yield* refresh.next]
    assert.deepStrictEqual([first.input.also, second.input.also], [[], [target("2 other")]])
    first.reply([heldFor(), waiting()])
    yield* settleFibers
    assert.deepStrictEqual(early, [undefined, undefined, undefined, "Waiting"])
    second.reply([{ _tag: "Gone" }, heldFor()])
    yield* settleFibers
    assert.deepStrictEqual(early, ["Gone", undefined, undefined, "Waiting"])
  }))
