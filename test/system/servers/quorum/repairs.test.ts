/** A lease gets the votes that its election did not, so that it survives the next failure of a server. */
import { assert, describe } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { Dlock } from "../../../../src/index.js"
import { nothingUnhandled, proxyTo, redis, serve, test } from "../../../support/faults.js"
import { until } from "../../../support/until.js"

const ttl = 3_000

/** Enough keys that each server is the first choice for some of them. */
const keys = Array.from({ length: 9 }, (_, i) => `k${i}`)

const setup = Effect.gen(function*() {
  yield* nothingUnhandled
  const servers = yield* Effect.all([redis, redis, redis])
  const proxies = yield* Effect.forEach(servers, proxyTo)
  const quorum = proxies.map(({ url }) => url)
  const { dlock } = yield* serve(quorum[0]!, { quorum, ttl, commandTimeout: 5_000 })
  return { dlock, proxies, servers }
})

/** Waits until all servers have the lease with one fence. */
const untilEverywhere = (dlock: Dlock.Service, key: string) =>
  until(() => Effect.runPromise(dlock.inspect(key)), ({ holders }) => holders[0]?.servers?.length === 3, 10_000)

describe.concurrent("a lease that only a majority has voted for", () => {
  for (const dead of [0, 1, 2]) {
    test(`R24: The first locks of a quorum survive the death of server ${dead + 1}`, () =>
      Effect.gen(function*() {
        const { dlock, servers } = yield* setup
        const locks = yield* Effect.forEach(keys, (key) => dlock.lock(key), { concurrency: "unbounded" })
        yield* Effect.promise(() => servers[dead]!.kill())
        yield* Effect.sleep(ttl)
        yield* Effect.forEach(locks, (lock) => lock.extend())
      }))
  }

  test("R24, R42: A rolling restart ends no lease, even one that was granted late in a grace", () =>
    Effect.gen(function*() {
      const { dlock, servers } = yield* setup
      const locks = [yield* dlock.lock("before")]
      for (const [round, server] of servers.entries()) {
        yield* Effect.promise(() => server.restart())
        // The next restart comes before the first renewal of these locks.
        yield* Effect.sleep(0.9 * ttl)
        locks.push(...yield* Effect.forEach(keys, (key) => dlock.lock(`${key} ${round}`), { concurrency: "unbounded" }))
        yield* Effect.sleep(0.1 * ttl)
      }
      yield* Effect.forEach(locks, (lock) => lock.extend())
    }))

  test("R24: A server that was unreachable gets a lease when it is back, without a renewal and for the time left", () =>
    Effect.gen(function*() {
      const { dlock, proxies, servers } = yield* setup
      yield* dlock.withLock(Effect.void, "first")
      proxies[1]!.refuse()
      proxies[1]!.killAll()
      const lock = yield* dlock.lock("k", { renew: false })
      yield* lock.extend(60_000)
      proxies[1]!.accept()
      yield* untilEverywhere(dlock, "k")
      yield* Effect.promise(() => servers[0].kill())
      // By now, a vote for only the `ttl` of the request would have ended.
      yield* Effect.sleep(ttl)
      yield* lock.extend()
    }))

  test("R24: A lease that is checked for missing votes is not renewed by that", () =>
    Effect.gen(function*() {
      const { dlock, proxies } = yield* setup
      yield* dlock.withLock(Effect.void, "first")
      proxies[1]!.refuse()
      proxies[1]!.killAll()
      yield* dlock.lock("k", { renew: false, ttl: 20_000 })
      const endsAt = performance.now() + 20_000
      yield* Effect.sleep(ttl)
      proxies[1]!.accept()
      yield* untilEverywhere(dlock, "k")
      const left = endsAt - performance.now()
      const { holders } = yield* dlock.inspect("k")
      assert.isBelow(Duration.toMillis(holders[0]!.remaining), left + ttl / 2)
    }))
})
