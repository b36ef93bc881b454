/** What docs/failover.md says about a proxy in front of Sentinel. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Service } from "../../support/faults.js"
import { clientOf, serve, test } from "../../support/faults.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import { needsRedis7 } from "../../support/needs.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { haproxyFor } from "./haproxy.js"
import type { Watched } from "./topologies.js"
import { ask, watched } from "./topologies.js"

/** So that no lease ends, and no command times out, only because the machine is busy. */
const patient = { ttl: 120_000, commandTimeout: 20_000, graceAfterRestart: 0 }

const untilReplicas = (server: RedisServer, count: number) =>
  Effect.flatMap(
    clientOf(server.url),
    (client) => until(() => client.info("replication"), (info) => info.split("state=online").length - 1 === count)
  )

/**
 * Fails over as an operator does, and returns the new primary once the other replica follows it. The sentinels then
 * leave the old primary writable for at least eight seconds.
 */
const failOver = ({ name, primary, replicas, sentinels }: Watched) =>
  Effect.gen(function*() {
    // Replicas that have this write also have every earlier lock.
    const confirmed = yield* ask(primary, (client) => client.incr("mark").then(() => client.wait(2, 20_000)))
    assert.strictEqual(confirmed, 2)
    const sentinel = yield* clientOf(sentinels[0]!.url)
    yield* Effect.promise(() => sentinel.call("SENTINEL", "SET", name, "failover-timeout", "60000"))
    // A sentinel refuses until it has heard from a replica.
    yield* until(() => sentinel.call("SENTINEL", "FAILOVER", name))
    const heir = yield* until(async () => {
      const address = await sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)
      return replicas.find(({ port }) => Array.isArray(address) && Number(address[1]) === port)
    })
    yield* untilReplicas(primary, 0)
    yield* untilReplicas(heir!, 1)
    return heir!
  })

const setup = (args: ReadonlyArray<string> = []) =>
  Effect.gen(function*() {
    const world = yield* watched({ args, replicas: 2, downAfterMillis: 30_000 })
    const hosts = world.sentinels.map(({ port }) => `127.0.0.1:${port}`)
    return { world, proxy: yield* haproxyFor(world), sentinelsUrl: `redis+sentinel://${hosts.join(",")}/${world.name}` }
  })

const untilConnectedTo = ({ port }: RedisServer, { commands }: Service) =>
  until(() => commands.status === "ready" && commands.stream.remotePort === port)

describe("a planned failover of Sentinel", () => {
  test("HAProxy gives a lock two holders, and both the sentinels' URL and `replicas` prevent that", () =>
    Effect.gen(function*() {
      const { proxy, sentinelsUrl, world } = yield* setup()
      const confirming = { ...patient, replicas: { count: 1, timeout: 2_000 } }
      const early = {
        proxied: yield* serve(proxy.url, patient),
        confirming: yield* serve(proxy.url, confirming),
        direct: yield* serve(sentinelsUrl, patient)
      }
      const held = yield* early.direct.dlock.once("held")
      // Opens the connection for confirmations, which also stays at the old primary.
      yield* early.confirming.dlock.withLock(Effect.void, "confirmed")
      const heir = yield* failOver(world)
      yield* proxy.untilLeadsTo(heir)

      const first = yield* mayBeLost(early.proxied.dlock.once("proxied"))
      const late = yield* serve(proxy.url, confirming)
      const second = yield* late.dlock.once("proxied")
      // Each holder's server renews its lease.
      yield* Effect.all([first.extend(), second.extend()])

      const unconfirmed = yield* Effect.flip(early.confirming.dlock.once("confirmed"))
      assert.deepInclude(unconfirmed, { _tag: "BackendError", reason: "Unconfirmed" })
      yield* late.dlock.once("confirmed")

      yield* untilConnectedTo(heir, early.direct)
      yield* held.extend()
      yield* early.direct.dlock.once("direct")
      const lateDirect = yield* serve(sentinelsUrl, patient)
      for (const key of ["held", "direct"]) {
        assert.strictEqual((yield* Effect.flip(lateDirect.dlock.once(key)))._tag, "LockAcquisitionError")
      }
    }))

  test("With `min-replicas-to-write`, calls fail and locks are lost behind HAProxy, but not with the sentinels' URL", (context) =>
    Effect.gen(function*() {
      needsRedis7(context, "`min-replicas-to-write` in scripts")
      const { proxy, sentinelsUrl, world } = yield* setup(["--min-replicas-to-write", "1"])
      const [proxied, direct] = [yield* serve(proxy.url, patient), yield* serve(sentinelsUrl, patient)]
      // This lease is shorter than the time for which the old primary refuses to renew it.
      const doomed = yield* mayBeLost(proxied.dlock.once("proxied", { ttl: 4_000 }))
      const held = yield* direct.dlock.once("direct")
      const heir = yield* failOver(world)

      assert.include((yield* Effect.flip(proxied.dlock.once("new"))).message, "NOREPLICAS")
      yield* untilConnectedTo(heir, direct)
      yield* direct.dlock.once("new")
      yield* Effect.flip(doomed.lost)
      yield* held.extend()
    }))
})
