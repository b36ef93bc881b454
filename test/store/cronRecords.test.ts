/** The record of a cron job, where the stores differ. suites/cronRecords.suite.ts has their contract. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { pause, resume } from "../../src/internal/cron/pause.js"
import * as Memory from "../../src/internal/memory/memoryStore.js"
import * as QuorumStore from "../../src/internal/quorum/quorumStore.js"
import * as ConfirmedStore from "../../src/internal/redis/leases/replicas.js"
import { storeError } from "../api/cron/fleet.js"
import { redisUrl } from "../support/needs.js"
import { redisWith } from "../support/redisServer.js"
import { connectRedis } from "./backends.js"
import { offerOf } from "./suites/cronRecords.suite.js"

describe("on Redis", () => {
  const stored = Effect.gen(function*() {
    const [{ client, store }, key] = [yield* connectRedis(redisUrl()), randomUUID()]
    const { now } = yield* store.advance(key, offerOf({ state: "Succeeded" }))
    const set = (field: string, value: string | number) =>
      Effect.promise(() => client.hset(`test:lock:{${key}}:cron`, field, value))
    return { key, now, set, store }
  })

  it.live("R70: A record that was written more than an hour ahead of the clock counts as absent", () =>
    Effect.gen(function*() {
      const { key, now, set, store } = yield* stored
      yield* set("at", now + 3_600_000)
      assert.isDefined((yield* store.advance(key)).record)
      yield* set("at", now + 4_000_000)
      assert.isUndefined((yield* store.advance(key)).record)
      assert.isTrue((yield* store.advance(key, offerOf())).isOffered)
    }))

  it.live("A record can gain fields, and one that cannot be read is a refusal that names its key", () =>
    Effect.gen(function*() {
      const { key, set, store } = yield* stored
      yield* set("record", JSON.stringify({ ...offerOf().record, later: true }))
      assert.deepStrictEqual((yield* store.advance(key)).record, offerOf().record)
      yield* set("record", "{}")
      const { message, reason } = yield* Effect.flip(store.advance(key))
      assert.deepStrictEqual([reason, message.includes(`{${key}}:cron`)], ["Refused", true])
    }))

  it.live("A full Redis still stores the end of a run", () =>
    Effect.gen(function*() {
      const { client, store } = yield* connectRedis((yield* redisWith()).url)
      yield* Effect.promise(() => client.config("SET", "maxmemory", 1))
      assert.isTrue((yield* store.advance("k", offerOf({ state: "Succeeded" }))).isOffered)
    }))

  it.live("R93: A full Redis still pauses and resumes a job", () =>
    Effect.gen(function*() {
      const { client, store } = yield* connectRedis((yield* redisWith()).url)
      yield* store.advance("k", offerOf())
      yield* Effect.promise(() => client.config("SET", "maxmemory", 1))
      assert.isDefined((yield* pause(store, "k", "1 hour")).pausedUntil)
      assert.isTrue(yield* resume(store, "k"))
      assert.isFalse(yield* resume(store, "k"))
    }))
})

const inMemoryAt = (now: number) =>
  Effect.flatMap(TestEdition.byClock(() => now)(Memory.makeServer()), (server) => server.connect(randomUUID()))

it.effect("R49, R70: With `replicas`, each copy of a write needs their confirmation, and a read needs none", () =>
  Effect.gen(function*() {
    const store = ConfirmedStore.make(
      yield* inMemoryAt(0),
      { confirm: () => storeError("Unconfirmed") },
      ({ key }) => key
    )
    for (let i = 0; i < 2; i++) {
      assert.strictEqual((yield* Effect.flip(store.advance("k", offerOf()))).reason, "Unconfirmed")
    }
    assert.isDefined((yield* store.advance("k")).record)
  }))

it.effect("R49, R93: With `replicas`, a pause needs their confirmation even if the record has moved on", () =>
  Effect.gen(function*() {
    const primary = yield* inMemoryAt(0)
    const store = ConfirmedStore.make(primary, { confirm: () => storeError("Unconfirmed") }, ({ key }) => key)
    yield* primary.advance("k", offerOf({ state: "Succeeded" }))
    const { reason } = yield* Effect.flip(store.advance("k", { ...offerOf(), pause: { order: 1, until: 1 } }))
    assert.strictEqual(reason, "Unconfirmed")
  }))

it.live("R70: A quorum has the furthest record and the time of a majority, and an offer counts on a majority", () =>
  Effect.gen(function*() {
    const stores = yield* Effect.all([inMemoryAt(90_000), inMemoryAt(10_000), inMemoryAt(20_000)])
    const quorum = yield* QuorumStore.make({
      members: stores.map((store, i) => ({ name: `${i}`, id: () => `${i}`, isOpen: () => true, store })),
      commandTimeout: Duration.minutes(1),
      whyNotIndependent: () => undefined
    })
    const [first, second, end] = [offerOf({ fence: 1 }), offerOf({ fence: 2 }), offerOf({ state: "Succeeded" })]
    yield* stores[0].advance("k", first)
    assert.deepInclude(yield* quorum.advance("k", second), { record: second.record, isOffered: true })
    assert.isFalse((yield* quorum.advance("k", first)).isOffered)
    yield* stores[2].advance("k", end)
    assert.deepInclude(yield* quorum.advance("k"), { record: end.record, now: 20_000 })
  }))
