/** What stays in Redis, and for how long (R21). */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { redisUrl } from "../support/needs.js"
import { connectRedis, keysOf } from "./backends.js"
import {
  Client,
  gone,
  granted,
  held,
  long,
  pastShort,
  refused,
  restartIfSlow,
  short,
  target,
  together,
  waiting,
  within
} from "./clients.js"

const url = redisUrl()
const day = 86_400_000
const hour = 3_600_000

/** Other tests put the high-water mark of the usual prefix hours ahead, and every new record then lasts that long. */
const prefix = "leftovers"

const world = Effect.gen(function*() {
  const process = yield* connectRedis(url, { prefix })
  const key = randomUUID()
  return { a: new Client(process, key), client: process.client, lock: keysOf(target(key), prefix), key }
})

/** The keys that exist, by their last part, and what is left of their time. */
const ttlsOf = (client: Redis, key: string) =>
  Effect.promise(async () => {
    const found: Record<string, number> = {}
    for (const name of keysOf(target(key), prefix)) {
      const ttl = await client.pttl(name)
      if (ttl !== -2) found[name.slice(name.lastIndexOf(":") + 1)] = ttl
    }
    return found
  })

/** A record lasts for 10 to 30 seconds after the latest deadline in it. */
const isSoonAfter = (ttl: number | undefined, millis: number) => {
  assert.isAtMost(ttl ?? Infinity, millis + 30_000)
  assert.isAbove(ttl ?? 0, millis + 10_000)
}

describe("what stays in Redis", () => {
  it.live("A request that is refused because of its own limit leaves nothing of an unused lock", () =>
    Effect.gen(function*() {
      const { a, client, key } = yield* world
      yield* a.once("A", { permits: 2, limit: 1 })
      assert.deepStrictEqual(yield* ttlsOf(client, key), {})
    }))

  it.live("A look, a refresh, a leave and a forced release leave nothing of an unused lock", () =>
    Effect.gen(function*() {
      const { a, client, key } = yield* world
      yield* a.inspect()
      yield* a.refresh("A")
      yield* a.leave("A")
      yield* a.revoke(Number.MAX_SAFE_INTEGER)
      assert.deepStrictEqual(yield* ttlsOf(client, key), {})
    }))

  const ends: ReadonlyArray<readonly [string, (a: Client) => Effect.Effect<unknown, unknown>]> = [
    ["a release", (a) => a.leave("A")],
    ["a release and a cancel in one", (a) => a.leave("B", "A")],
    ["a cancel and a release", (a) => Effect.andThen(a.leave("B"), a.leave("A"))],
    ["a revoke", (a) => Effect.flatMap(a.inspect(), ({ lastFence }) => a.revoke(lastFence))]
  ]
  for (const [what, end] of ends) {
    it.live(`G26, G69: A lock leaves only its record with the last fence, for a short time after ${what}`, () =>
      Effect.gen(function*() {
        const { a, client, key, lock: [record] } = yield* world
        const fence = granted(yield* a.once("A"))
        if (what.includes("cancel")) yield* a.lock("B")
        yield* end(a)
        const found = yield* ttlsOf(client, key)
        assert.deepStrictEqual(Object.keys(found), ["fence"])
        isSoonAfter(found["fence"], long)
        assert.deepStrictEqual(yield* Effect.promise(() => client.hkeys(record)), ["#"])
        assert.strictEqual((yield* a.inspect()).lastFence, fence)
      }))
  }

  for (const [i, name] of ["record", "order"].entries()) {
    it.live(`A lock is free, and leaves nothing more, when its ${name} was evicted and all have left`, () =>
      Effect.gen(function*() {
        const { a, client, key, lock } = yield* world
        yield* a.once("A")
        yield* a.lock("B")
        yield* Effect.promise(() => client.del(lock[i]!))
        yield* a.refresh("A")
        yield* a.refresh("B")
        yield* a.leave("A")
        yield* a.leave("B")
        assert.includeMembers(["fence"], Object.keys(yield* ttlsOf(client, key)))
        granted(yield* a.once("C"))
      }))
  }

  it.live("A waiter returns to its place with a heartbeat when the order was evicted", () =>
    Effect.gen(function*() {
      const { a, client, lock: [, order] } = yield* world
      yield* a.once("H")
      for (const token of ["W1", "W2"]) yield* a.lock(token)
      yield* Effect.promise(() => client.del(order))
      for (const token of ["W2", "W1"]) waiting(yield* a.refresh(token))
      yield* a.leave("H")
      held(yield* a.refresh("W1"))
      waiting(yield* a.refresh("W2"))
    }))

  it.live("R46: A holder that is missing in an evicted order has lost its lease, and its permits are free", () =>
    Effect.gen(function*() {
      const { a, client, lock: [, order] } = yield* world
      for (const token of ["A", "B"]) granted(yield* a.once(token, { limit: 2 }))
      yield* Effect.promise(() => client.del(order))
      gone(yield* a.refresh("B"))
      granted(yield* a.once("C", { limit: 2 }))
    }))

  it.live("R46: A forced release frees a lock with an evicted record", () =>
    Effect.gen(function*() {
      for (const evicted of [0, 1] as const) {
        const { a, client, lock } = yield* world
        const limit = 2
        for (const token of ["A", "B"]) yield* a.once(token, { limit })
        yield* Effect.promise(() => client.del(lock[evicted]))
        // As `Dlock.forceRelease` does.
        assert.strictEqual(yield* a.revoke(Number.MAX_SAFE_INTEGER), 1)
        for (const token of ["A", "B"]) gone(yield* a.refresh(token))
        for (const token of ["C", "D"]) granted(yield* a.once(token, { limit }))
      }
    }))

  it.live("R46: A reader does not enter next to a writer in the order of an evicted record, whoever leaves", () =>
    Effect.gen(function*() {
      const { a, client, lock: [record] } = yield* world
      const limit = 1_000
      yield* a.once("reader", { limit })
      yield* a.once("writer", { limit, permits: limit - 1 })
      yield* a.lock("reader 1", { limit })
      yield* Effect.promise(() => client.del(record))
      yield* a.leave("reader 1")
      refused(yield* a.once("reader 2", { limit }))
      gone(yield* a.refresh("writer"))
      yield* a.leave("writer")
      granted(yield* a.once("reader 3", { limit }))
    }))

  it.live("G74, R46: Holders of an evicted record block other callers until the last of them has left", () =>
    Effect.gen(function*() {
      const { a, client, lock: [record] } = yield* world
      for (const token of ["A", "B", "C"]) yield* a.once(token, { limit: 3 })
      yield* Effect.promise(() => client.del(record))
      yield* a.leave("B")
      waiting(yield* a.lock("D", { limit: 3 }))
      yield* a.leave("C")
      held(yield* a.refresh("D"))
      for (const token of ["E", "F"]) granted(yield* a.once(token, { limit: 3 }))
      refused(yield* a.once("G", { limit: 3 }))
    }))

  it.live("G74: A holder that leaves after its eviction does not free the permits of others", () =>
    Effect.gen(function*() {
      for (const limit of [1, 2]) {
        const { a, client, lock } = yield* world
        yield* a.once("A", { limit })
        yield* Effect.promise(() => client.del(...lock))
        for (let i = 0; i < limit; i++) granted(yield* a.once(`B${i}`, { limit }))
        yield* a.leave("A")
        refused(yield* a.once("C", { limit }))
      }
    }))

  it.live("A waiter that leaves after an eviction leaves only keys with an expiry", () =>
    Effect.gen(function*() {
      const { a, client, key, lock: [record] } = yield* world
      yield* a.once("H")
      yield* a.lock("W")
      yield* Effect.promise(() => client.del(record))
      yield* a.leave("W")
      for (const millis of Object.values(yield* ttlsOf(client, key))) assert.isAbove(millis, 0)
    }))

  it.live("G69: A record lasts a little longer than its latest deadline", () =>
    Effect.gen(function*() {
      const { a, client, key } = yield* world
      const check = (names: Array<string>, millis: number) =>
        Effect.map(ttlsOf(client, key), (found) => {
          assert.sameMembers(Object.keys(found), names)
          for (const name of names) isSoonAfter(found[name], millis)
        })
      const limit = 2
      yield* a.once("A", { limit, ttl: 50_000 })
      yield* check(["fence"], 50_000)
      yield* a.refresh("A", { ttl: 2 * hour })
      yield* check(["fence"], 2 * hour)
      yield* a.once("B", { limit, ttl: 4 * hour })
      yield* check(["fence", "order"], 4 * hour)
      yield* a.lock("C", { limit, liveness: 6 * hour })
      yield* check(["fence", "order"], 6 * hour)
      yield* a.refresh("C", { liveness: 8 * hour })
      yield* check(["fence", "order"], 8 * hour)
      yield* a.leave("C", "B")
      yield* check(["fence"], 2 * hour)
    }))

  it.live("A record lasts as long when the lock was free before", () =>
    Effect.gen(function*() {
      const { a, client, key } = yield* world
      yield* a.once("A")
      yield* a.leave("A")
      yield* a.once("B", { ttl: 2 * day })
      isSoonAfter((yield* ttlsOf(client, key))["fence"], 2 * day)
    }))

  it.live("Expired holders and dead waiters are removed by the next request", () =>
    restartIfSlow(Effect.gen(function*() {
      const { a, client, lock: [record, order] } = yield* world
      yield* within(
        short,
        together([
          a.once("holder", { limit: 2 }),
          a.once("expired", { limit: 2, ttl: short }),
          a.lock("dead", { limit: 2, liveness: short }),
          a.lock("alive", { limit: 2, permits: 2 })
        ])
      )
      yield* Effect.sleep(pastShort)
      waiting(yield* a.refresh("alive"))
      yield* Effect.promise(async () => {
        assert.sameMembers(await client.hkeys(record), ["#", "#1", "alive"])
        assert.deepStrictEqual(await client.zrange(order, "0", "-1"), ["alive"])
      })
    })))
})
