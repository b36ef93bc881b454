/** G122, R93 (pauses) where servers fail. access.test.ts pauses a job on each topology with the minimal ACL. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock, PubSubLayer, RedisLayer, Singleton } from "../../../src/index.js"
import { slotOf } from "../../../src/internal/redis/driver/slots.js"
import { dueTick } from "../../support/dueTick.js"
import { redis, redisWith, test } from "../../support/faults.js"
import { plainCron } from "../../support/plainCron.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { viewerRules } from "../cli/support.js"
import { ask, clustered, moveSlots, watched } from "./topologies.js"

const host = "127.0.0.1"
const key = "billing"
const record = `dlock:lock:{${key}}:cron`

const addressOf = ({ port }: RedisServer) => ({ host, port })

const on = <E>(redis: Layer.Layer<RedisLayer.Redis, E>, options: Dlock.Options = {}) =>
  Dlock.layerOptions({ ttl: 2_000, ...options }).pipe(Layer.provide(PubSubLayer.layer), Layer.provide(redis))

const pause = Effect.map(Singleton.pause(key, "1 hour"), ({ pausedUntil }) => {
  assert.instanceOf(pausedUntil, Date)
  return pausedUntil
})

const listed = Effect.map(Singleton.listCrons, (all) => all.map(({ pausedUntil }) => pausedUntil))

describe.concurrent("a paused cron job", () => {
  test("R93: The read-only user sees the pause, and cannot end it", () =>
    Effect.gen(function*() {
      const server = yield* redisWith({ args: ["--user", "viewer", ...viewerRules("secret")] })
      yield* dueTick(server, key)
      const pausedUntil = yield* Effect.provide(pause, Dlock.layerRedis({ url: server.url }))
      const viewer = yield* Layer.build(
        on(RedisLayer.layer({ ...addressOf(server), username: "viewer", password: "secret" }))
      )
      assert.strictEqual((yield* Effect.flip(Effect.provide(Singleton.resume(key), viewer))).reason, "Refused")
      assert.deepStrictEqual(yield* Effect.provide(listed, viewer), [pausedUntil])
    }))

  test("R49, R93: With `replicas`, a pause survives a failover, and a call without a replica is unconfirmed", () =>
    Effect.gen(function*() {
      const { name, primary, replicas, sentinels } = yield* watched({ sentinels: 1, downAfterMillis: 2_000 })
      yield* dueTick(primary, key)
      yield* ask(primary, async (client) => {
        await client.set("written", "")
        await client.wait(1, 0)
      })
      const found = RedisLayer.layerSentinel({ name, sentinels: sentinels.map(addressOf) })
      const service = () => on(found, { ttl: 10_000, replicas: { count: 1, timeout: 1_000 } })
      const pausedUntil = yield* Effect.provide(pause, service())
      yield* Effect.promise(() => primary.kill())
      const address = ask(sentinels[0]!, (client) => client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name))
      yield* until(() => Effect.runPromise(address), (reply) => String(reply) === `${host},${replicas[0]!.port}`)
      const after = yield* Layer.build(service())
      assert.deepStrictEqual(yield* Effect.provide(listed, after), [pausedUntil])
      assert.strictEqual((yield* Effect.flip(Effect.provide(Singleton.resume(key), after))).reason, "Unconfirmed")
    }))

  test("R93: On a cluster, the pause moves with its slot", () =>
    Effect.gen(function*() {
      const { primaries } = yield* clustered({ args: ["--cluster-node-timeout", "15000"] })
      const slot = slotOf(record)
      const owner = primaries[Math.floor(slot * primaries.length / 16_384)]!
      yield* dueTick(owner, key)
      const service = yield* Layer.build(on(RedisLayer.layerCluster({ nodes: primaries.map(addressOf) })))
      yield* Effect.provide(pause, service)
      yield* moveSlots(owner, primaries.find((other) => other !== owner)!, [slot])
      assert.isTrue(yield* Effect.provide(Singleton.resume(key), service))
      assert.isFalse(yield* Effect.provide(Singleton.resume(key), service))
    }))

  test("G122, R93: On a quorum, a member that has missed a call changes nothing on its return", () =>
    Effect.gen(function*() {
      const servers = yield* Effect.replicateEffect(redis, 3)
      const time = Date.now()
      const [expression] = yield* Effect.forEach(servers, (server) => dueTick(server, key, undefined, time))
      const allowScripts = (server: RedisServer, sign: string) =>
        ask(server, (client) => client.acl("SETUSER", "default", `${sign}@scripting`))
      const without = <A, E>(absent: number, use: Effect.Effect<A, E, Dlock.Dlock>) =>
        Effect.gen(function*() {
          yield* Effect.forEach(servers, (server, i) => allowScripts(server, i === absent ? "-" : "+"))
          const members = servers.map(({ url }) => RedisLayer.layer({ url }))
          return yield* Effect.provide(use, Dlock.layerQuorum(members, { ttl: 2_000 }))
        })
      yield* without(0, pause)
      assert.isTrue(yield* without(1, Singleton.resume(key)))
      // The member that still has the pause is one of the two that answer.
      const runs: Array<number> = []
      const job = Singleton.cron(key, expression!, ({ attempt }) => Effect.sync(() => runs.push(attempt)), plainCron)
      yield* without(2, Effect.provide(until(() => runs.length), job))
      assert.deepStrictEqual(runs, [1])
    }))
})
