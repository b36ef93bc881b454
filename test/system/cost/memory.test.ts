/** What results of `fanout` cost in Redis, and for how long: the numbers and the advice in docs/operations.md. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { flightKeysOf, openClient } from "../../store/backends.js"
import { redis } from "../../support/redisServer.js"
import { serve } from "../../support/services.js"
import { waitFor } from "../../support/until.js"

/** An id of 14 characters. */
const idOf = (n: number) => `product:${String(n).padStart(6, "0")}`

const resultOf = (bytes: number) => Effect.succeed("x".repeat(bytes))

const hour = 3_600_000

const setup = Effect.gen(function*() {
  const { url } = yield* redis
  const admin = yield* openClient(url)
  const { dlock } = yield* serve(url, { prefix: "dlock", ttl: "10 seconds", commandTimeout: "5 seconds" })
  /** The bytes of all keys of a flight, and the time until each one expires. */
  const measure = (id: string) =>
    Effect.promise(async () => {
      const keys = await admin.keys(`dlock:flight:{${id}}:*`)
      const sizes = await Promise.all(keys.map((key) => admin.memory("USAGE", key, "SAMPLES", 0)))
      const lifetimes = await Promise.all(keys.map((key) => admin.pttl(key)))
      return { bytes: sizes.reduce<number>((sum, size) => sum + Number(size), 0), lifetimes }
    })
  /** Leaves room for about a hundred results of 10 KB. */
  const limitMemory = (policy: string) =>
    Effect.promise(async () => {
      const used = Number(/used_memory:(\d+)/.exec(await admin.info("memory"))?.[1])
      await admin.config("SET", "maxmemory-policy", policy)
      await admin.config("SET", "maxmemory", used + 1_200_000)
    })
  return { admin, dlock, limitMemory, measure, url }
})

const assertLifetimes = (lifetimes: ReadonlyArray<number>, keys: number, millis: number): void => {
  assert.lengthOf(lifetimes, keys)
  for (const lifetime of lifetimes) assert.closeTo(lifetime, millis - 1_000, 1_200)
}

describe("the memory of a result", () => {
  it.live("A cached result takes 750 bytes and up to 1.25 times its size, for `keep` + `stale`", () =>
    Effect.gen(function*() {
      const { dlock, measure } = yield* setup
      // The allocator rounds 16,400 bytes up by the most.
      for (const size of [10, 100, 1_000, 10_000, 16_400, 100_000]) {
        yield* dlock.fanout(idOf(size), resultOf(size), { keep: hour, stale: 2 * hour })
        const { bytes, lifetimes } = yield* measure(idOf(size))
        assert.isAbove(bytes, 400 + size)
        assert.isAtMost(bytes, 750 + 1.25 * size)
        assertLifetimes(lifetimes, 3, 3 * hour)
      }
    }))

  it.live("A result that is neither cached nor awaited elsewhere is not stored, and its run stays for 5 s", () =>
    Effect.gen(function*() {
      const { dlock, measure } = yield* setup
      yield* dlock.fanout(idOf(0), resultOf(10_000))
      const { bytes, lifetimes } = yield* measure(idOf(0))
      assert.closeTo(bytes, 320, 100)
      assertLifetimes(lifetimes, 2, 5_000)
    }))

  it.live("A result that another process has waited for stays for `ttl` + `commandTimeout`", () =>
    Effect.gen(function*() {
      const { admin, dlock, measure, url } = yield* setup
      const other = yield* serve(url, { prefix: "dlock" })
      const [state, followers] = flightKeysOf(idOf(0), "dlock")
      const exists = (key: string) => Effect.promise(() => waitFor(async () => await admin.exists(key) === 1))
      const leader = yield* Effect.forkChild(dlock.fanout(idOf(0), Effect.andThen(exists(followers), resultOf(10_000))))
      yield* exists(state)
      yield* other.dlock.fanout(idOf(0), resultOf(0))
      yield* Fiber.join(leader)
      const { bytes, lifetimes } = yield* measure(idOf(0))
      assert.closeTo(bytes, 11_000, 1_000)
      assertLifetimes(lifetimes, 3, 15_000)
    }))
})

describe("a cache that outgrows its Redis", () => {
  const ids = Array.from({ length: 400 }, (_, n) => idOf(n))

  it.live("With `noeviction`, cached results fill Redis, and new locks fail", () =>
    Effect.gen(function*() {
      const { dlock, limitMemory } = yield* setup
      yield* limitMemory("noeviction")
      const filling = Effect.forEach(ids, (id) => dlock.fanout(id, resultOf(10_000), { keep: hour }))
      assert.propertyVal(yield* Effect.flip(filling), "reason", "RefusedForNow")
      assert.propertyVal(yield* Effect.flip(dlock.withLock(Effect.void, "key")), "reason", "RefusedForNow")
    }))

  it.live("With `allkeys-lru`, every call gets its result, and an evicted one is computed again", () =>
    Effect.gen(function*() {
      const { dlock, limitMemory } = yield* setup
      yield* limitMemory("allkeys-lru")
      let runs = 0
      for (const id of [...ids, ...ids]) {
        const result = id.padEnd(10_000)
        const job = Effect.as(Effect.sync(() => runs++), result)
        assert.strictEqual(yield* dlock.fanout(id, job, { keep: hour }), result)
      }
      assert.isAbove(runs, ids.length)
    }).pipe(TestEdition.silent))
})
