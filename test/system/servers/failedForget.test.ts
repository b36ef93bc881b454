/** G92, R92 (repeated forgets) on each topology, with only the permissions in docs/operations.md. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { Cluster } from "ioredis"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { documentedRules, furtherRules, refusedBy } from "../../support/everything.js"
import { proxyTo, redisWith, test } from "../../support/faults.js"
import type { Proxy } from "../../support/proxy.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { ask, clustered, watched } from "./topologies.js"

type Service = Layer.Layer<Dlock.Dlock, unknown>

interface World {
  readonly servers: ReadonlyArray<RedisServer>
  /** Only the writer depends on these. */
  readonly proxies: ReadonlyArray<Proxy>
  readonly writer: Service
  readonly reader: Service
  /** What happens while the writer is cut off. */
  readonly meanwhile?: Effect.Effect<unknown>
}

type Make = (args: ReadonlyArray<string>) => Effect.Effect<World, never, Scope.Scope>

const host = "127.0.0.1"
const user = { username: "app", password: "secret" }
const options = { ttl: 3_000, commandTimeout: 2_000 }

const on = (redis: Layer.Layer<RedisLayer.Redis, unknown>): Service =>
  Dlock.layerOptions(options).pipe(Layer.provide(PubSubLayer.layer), Layer.provide(redis))

const addressOf = ({ port }: { readonly port: number }) => ({ host, port })

const behindProxies = (servers: ReadonlyArray<RedisServer>) =>
  Effect.map(Effect.forEach(servers, proxyTo), (proxies) => ({
    proxies,
    natMap: Object.fromEntries(servers.map(({ port }, i) => [`${host}:${port}`, addressOf(proxies[i]!)]))
  }))

const sentinel: Make = (args) =>
  Effect.gen(function*() {
    const { name, primary, replicas, sentinels } = yield* watched({ args, sentinels: 1, downAfterMillis: 2_000 })
    const servers = [primary, ...replicas]
    const { natMap, proxies } = yield* behindProxies(servers)
    const found = { ...user, name, sentinels: sentinels.map(addressOf) }
    const failOver = Effect.gen(function*() {
      yield* ask(primary, async (client) => {
        await client.set("written", "")
        await client.wait(1, 0)
      })
      yield* Effect.promise(() => primary.kill())
      const role = () => Effect.runPromise(ask(replicas[0]!, (client) => client.info("replication")))
      yield* until(role, (info) => info.includes("role:master"))
    })
    return {
      servers: replicas,
      proxies,
      writer: on(RedisLayer.layerSentinel({ ...found, natMap })),
      reader: on(RedisLayer.layerSentinel(found)),
      meanwhile: failOver
    }
  })

const cluster = (isLent: boolean): Make => (args) =>
  Effect.gen(function*() {
    const rules = yield* Effect.forEach(
      ["RedisLayer.layerCluster", "RedisLayer.layerClient of a cluster"],
      furtherRules
    )
    const further = isLent ? rules.flat() : rules[0]!
    const { primaries, replicas } = yield* clustered({ args: [...args, ...further, "--cluster-node-timeout", "15000"] })
    const servers = [...primaries, ...replicas]
    const { natMap, proxies } = yield* behindProxies(servers)
    const nodes = proxies.slice(0, primaries.length).map(addressOf)
    const client = Effect.acquireRelease(
      Effect.sync(() => new Cluster(nodes, { natMap, redisOptions: user }).on("error", () => {})),
      (client) => Effect.sync(() => client.disconnect())
    )
    const redis = isLent ? RedisLayer.layerClient(yield* client) : RedisLayer.layerCluster({ ...user, nodes, natMap })
    const reader = on(RedisLayer.layerCluster({ ...user, nodes: primaries.map(addressOf) }))
    return { servers, proxies, writer: on(redis), reader }
  })

const quorum: Make = (args) =>
  Effect.gen(function*() {
    const servers = yield* Effect.replicateEffect(redisWith({ args }), 3)
    const proxy = yield* proxyTo(servers[0]!)
    const layerOf = (members: ReadonlyArray<{ readonly port: number }>) =>
      Dlock.layerQuorum(members.map((member) => RedisLayer.layer({ ...user, ...addressOf(member) })), options)
    return { servers, proxies: [proxy], writer: layerOf([proxy, ...servers.slice(1)]), reader: layerOf(servers) }
  })

const topologies: Readonly<Record<string, Make>> = {
  "Sentinel, through a failover": sentinel,
  "a cluster": cluster(false),
  "the caller's client of a cluster, which has not seen a server's clock": cluster(true),
  "a quorum with a member down": quorum
}

/** Enough that each server has some. */
const idsOf = (name: string) => Array.from({ length: 40 }, (_, i) => `${name} ${i}`)

const open = (layer: Service) => Effect.map(Layer.build(layer), Context.get(Dlock.Dlock))

describe.concurrent("a `forget` that has failed", () => {
  for (const [name, make] of Object.entries(topologies)) {
    test(`G92, R92: Its repeat deletes the old result, and spares a later run: ${name}`, () =>
      Effect.gen(function*() {
        const world = yield* make(["--user", user.username, "on", ...yield* documentedRules])
        const reader = yield* open(world.reader)
        /** The distinct results. */
        const read = (ids: ReadonlyArray<string>, result: string) =>
          Effect.forEach(ids, (id) => reader.fanout(id, Effect.succeed(result), { keep: "1 hour" }), {
            concurrency: "unbounded"
          }).pipe(Effect.map((results) => [...new Set(results)]))
        const prices = idsOf("price")
        const payments = idsOf("payment")
        yield* read(prices, "old")

        // Closing awaits the repeats that are left, so those of the payments have arrived by the last check.
        yield* Effect.scoped(Effect.gen(function*() {
          const writer = yield* open(world.writer)
          for (const proxy of world.proxies) {
            proxy.refuse()
            proxy.killAll()
          }
          const failToForget = (id: string) => Effect.flip(writer.forget(id))
          yield* Effect.forEach([...payments, ...prices], failToForget, { concurrency: "unbounded" })
          // R92 forgets the runs within a margin after the call.
          yield* Effect.sleep("1 second")
          yield* read(payments, "charged")
          assert.include(yield* read(prices, "new"), "old")
          yield* world.meanwhile ?? Effect.void
          for (const proxy of world.proxies) proxy.accept()
          // The reader too must find its way to a new primary.
          const results = () => Effect.runPromise(Effect.orElseSucceed(read(prices, "new"), () => []))
          yield* until(results, (found) => found.join() === "new")
        }))

        assert.deepStrictEqual(yield* read(payments, "charged again"), ["charged"])
        assert.deepStrictEqual((yield* Effect.forEach(world.servers, (server) => ask(server, refusedBy))).flat(), [])
      }))
  }
})
