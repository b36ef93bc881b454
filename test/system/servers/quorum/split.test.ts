/** Two contenders with one vote each. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import { atMost, proxyTo, redis, serve, test, timed, ttl } from "../../../support/faults.js"
import type { RedisServer } from "../../../support/redisServer.js"
import { until } from "../../../support/until.js"
import { ask } from "../topologies.js"

const key = "k"

const has = (name: string) => (server: RedisServer) => ask(server, (client) => client.exists(name))

/** Whether a waiter is queued on the server. */
const isAnchor = has(`dlock:lock:{${key}}:order`)

describe("two contenders that saw different servers", () => {
  test("Two contenders with one vote each resolve the tie by themselves when the third server is down", () =>
    Effect.gen(function*() {
      const servers = yield* Effect.all([redis, redis, redis])
      const proxies = yield* Effect.forEach(servers, proxyTo)
      const urls = servers.map(({ url }) => url)
      const one = yield* serve(urls[0]!, { quorum: urls, ttl })
      const other = yield* serve(urls[0]!, { quorum: proxies.map(({ url }) => url), ttl })
      const over = yield* Latch.make()
      const held = yield* Latch.make()
      yield* Effect.forkChild(one.dlock.withLock(Effect.andThen(held.open, over.await), key))
      yield* held.await
      // A server without a connection gets the lock at the next renewal. Before that, no waiter queues there.
      yield* until(
        () => Effect.runPromise(Effect.forEach(servers, has(`dlock:lock:{${key}}:fence`))),
        (found) => !found.includes(0)
      )
      let inside = 0
      const use = Effect.gen(function*() {
        assert.strictEqual(++inside, 1)
        yield* Effect.sleep(20)
        inside--
      })
      const first = yield* Effect.forkChild(one.dlock.withLock(use, key))
      const queues = () => Effect.runPromise(Effect.forEach(servers, isAnchor))
      yield* until(queues, (found) => found.includes(1))
      const anchor = (yield* Effect.forEach(servers, isAnchor)).indexOf(1)
      proxies[anchor]!.refuse()
      proxies[anchor]!.killAll()
      // A request on the connection that was lost might have reached the server, and would wait for it.
      yield* until(
        () => Effect.runPromise(other.dlock.health),
        ({ servers }) => servers[anchor]?.failure !== undefined
      )
      const second = yield* Effect.forkChild(other.dlock.withLock(use, key))
      yield* until(queues, (found) => found.filter((one) => one === 1).length === 2)
      const found = yield* Effect.forEach(servers, isAnchor)
      proxies[anchor]!.accept()
      yield* until(() => proxies[anchor]!.connections() >= 2)
      servers[found.indexOf(0)]!.freeze()
      yield* over.open
      const [, took] = yield* timed(Effect.all([Fiber.join(first), Fiber.join(second)]))
      atMost("quorum, one vote each: both served", took, 3_000)
    }))
})
