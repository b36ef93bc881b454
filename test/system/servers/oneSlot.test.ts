/**
 * A server that runs a script only if all of its keys are in one slot: here the only server of a cluster, elsewhere the
 * proxy of a managed service. Programs connect to it with a plain `layer`.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { nothingUnhandled, proxyTo, serve, test, ttl } from "../../support/faults.js"
import { longLimit } from "../../support/longLimit.js"
import { longTtl } from "../../support/longTtl.js"
import { untilFound, untilWaiting } from "../../support/processes.js"
import { oneEndpoint } from "./topologies.js"

const keys = ["a", "b", "c"]

const onlyServer = Effect.andThen(nothingUnhandled, Effect.map(oneEndpoint, ({ url }) => url))

describe("a server that requires all keys of a script in one slot", () => {
  test("R51: Concurrent locks and flights in different slots are acquired and renewed", () =>
    Effect.gen(function*() {
      const url = yield* onlyServer
      const { dlock } = yield* serve(url)
      const other = yield* serve(url)
      const end = yield* Deferred.make<void>()
      const locks = yield* Effect.forkChild(
        Effect.forEach(keys, (key) => dlock.withLock(Deferred.await(end), key), { concurrency: 3 })
      )
      const flights = yield* Effect.forkChild(
        Effect.forEach(keys, (id) => dlock.fanout(id, Effect.as(Deferred.await(end), id)), { concurrency: 3 })
      )
      yield* Effect.sleep(2.5 * ttl)
      for (const key of keys) {
        assert.strictEqual((yield* Effect.flip(Effect.scoped(other.dlock.once(key))))._tag, "LockAcquisitionError")
      }
      yield* Deferred.succeed(end, undefined)
      yield* Fiber.join(locks)
      assert.deepStrictEqual(yield* Fiber.join(flights), keys)
      yield* Effect.forEach(keys, (key) => Effect.scoped(other.dlock.once(key)), { concurrency: 3 })
    }))

  test("R51, R66: Concurrent calls read cached results of different slots", () =>
    Effect.gen(function*() {
      const { dlock } = yield* serve(yield* onlyServer)
      const options = { keep: "1 hour" } as const
      yield* Effect.forEach(keys, (id) => dlock.fanout(id, Effect.succeed(id), options))
      const hit = (id: string) => dlock.fanout(id, Effect.succeed("missed"), options)
      assert.deepStrictEqual(yield* Effect.forEach(keys, hit, { concurrency: 3 }), keys)
    }))

  it.effect("R51, R74: Waiters of different slots whose `wait` passes together get the grants that were under way", () =>
    Effect.gen(function*() {
      const server = yield* oneEndpoint
      const proxy = yield* proxyTo(server)
      const options = { ttl: longTtl, commandTimeout: longLimit }
      const [{ dlock: holder }, { dlock }] = [yield* serve(server.url, options), yield* serve(proxy.url, options)]
      yield* untilFound(Effect.orDie(dlock.health), ({ isSubscribed }) => isSubscribed)
      const held = yield* holder.multi(keys)
      const waiters = yield* Effect.forkChild(
        Effect.forEach(keys, (key) => dlock.withLock(Effect.succeed(key), key, { wait: 200 }), { concurrency: 3 })
      )
      for (const key of keys) yield* untilWaiting(dlock, key, 1)
      proxy.onlySubscribers().stall()
      yield* held.release
      yield* TestClock.adjust(200)
      const ran = yield* Effect.exit(Fiber.join(waiters))
      proxy.onlySubscribers().heal({ deliver: true })
      assert.deepStrictEqual(yield* ran, keys)
    }))

  test("R51: a multi-lock holds keys of different slots, and releases them", () =>
    Effect.gen(function*() {
      const { dlock } = yield* serve(yield* onlyServer)
      for (let round = 0; round < 2; round++) {
        yield* Effect.scoped(Effect.gen(function*() {
          const lock = yield* dlock.multi(keys)
          assert.deepStrictEqual([...lock.fencingTokens.keys()], keys)
          assert.lengthOf(yield* Effect.forEach(keys, (key) => Effect.flip(Effect.scoped(dlock.once(key)))), 3)
        }))
      }
      yield* Effect.forEach(keys, (key) => Effect.scoped(dlock.once(key)), { concurrency: 3 })
    }))
})
