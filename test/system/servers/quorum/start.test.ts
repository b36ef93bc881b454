/** A process starts while another leads a flight, and its first connection to the server of that flight is slow. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import { proxyTo, redis, serve, test } from "../../../support/faults.js"
import { serveCold, untilConnected } from "../../../support/services.js"
import { until } from "../../../support/until.js"
import { ask } from "../topologies.js"

const ttl = 60_000

const startsBesideLeader = Effect.gen(function*() {
  const servers = yield* Effect.all([redis, redis, redis])
  const proxies = yield* Effect.forEach(servers, proxyTo)
  const urls = servers.map(({ url }) => url)
  const leader = yield* serve(urls[0]!, { quorum: urls, ttl })
  const [leads, over] = [yield* Latch.make(), yield* Latch.make()]
  yield* Effect.forkChild(leader.dlock.fanout("k", Effect.as(Effect.andThen(leads.open, over.await), "first")))
  yield* leads.await
  const keys = yield* Effect.forEach(servers, (server) => ask(server, (client) => client.keys("*{k}*")))
  const slow = proxies[keys.findIndex(({ length }) => length > 0)]!
  slow.stall()
  // `serve` would make the first call itself.
  const { commands, dlock, messages } = yield* serveCold(urls[0]!, { quorum: proxies.map(({ url }) => url), ttl })
  yield* untilConnected(commands, messages)
  return { dlock, leader: leader.dlock, over, slow }
})

test("A process that starts waits a moment for a slow server, and shares the job that runs there", () =>
  Effect.gen(function*() {
    const { dlock, leader, over, slow } = yield* startsBesideLeader
    const call = yield* Effect.forkChild(dlock.fanout("k", Effect.succeed("second")))
    yield* Effect.sleep(50)
    slow.heal({ deliver: true })
    yield* until(() => Effect.runPromise(leader.inspect("k", "flight")), ({ followers }) => followers === 1, 5_000)
    yield* over.open
    assert.strictEqual(yield* Fiber.join(call), "first")
  }))

test("A process that starts takes a server for down if it connects too late, and runs the job a second time", () =>
  Effect.gen(function*() {
    const { dlock } = yield* startsBesideLeader
    assert.strictEqual(yield* dlock.fanout("k", Effect.succeed("second")), "second")
  }))
