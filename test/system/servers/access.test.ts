/** Servers that accept only TLS, and give a user only the permissions in docs/operations.md. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import type * as Scope from "effect/Scope"
import { Cluster } from "ioredis"
import type { BackendError } from "../../../src/DlockError.js"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { documentedRules, furtherRules, refusedBy, useEverything } from "../../support/everything.js"
import { nothingUnhandled, redisWith, test } from "../../support/faults.js"
import type { RedisServer, RedisServerOptions } from "../../support/redisServer.js"
import { ask, certificate, clustered, watched } from "./topologies.js"

/** The layer that connects to a topology, and all its servers. */
interface World {
  readonly layer: Layer.Layer<RedisLayer.Redis, BackendError>
  readonly servers: ReadonlyArray<RedisServer>
  readonly sentinels?: ReadonlyArray<RedisServer>
}

type Make = (options: RedisServerOptions, ca: string) => Effect.Effect<World, never, Scope.Scope>

const host = "127.0.0.1"
const username = "app"
const password = "secret"

const one: Make = (options, ca) =>
  Effect.map(redisWith(options), (server) => ({
    layer: RedisLayer.layer({ host, port: server.port, username, password, tls: { ca } }),
    servers: [server]
  }))

const sentinel: Make = (options, ca) =>
  Effect.gen(function*() {
    const rules = yield* furtherRules("a user on each sentinel, not on Redis")
    const sentinelArgs = ["--user", "watcher", "on", `>${password}`, "-@all", ...rules]
    const { name, primary, replicas, sentinels } = yield* watched({ ...options, sentinelArgs })
    return {
      layer: RedisLayer.layerSentinel({
        name,
        sentinels: sentinels.map(({ port }) => ({ host, port })),
        ...{ username, password, tls: { ca } },
        ...{ sentinelUsername: "watcher", sentinelPassword: password, sentinelTLS: { ca } }
      }),
      servers: [primary, ...replicas],
      sentinels
    }
  })

const cluster: Make = (options, ca) =>
  Effect.map(clustered(options), ({ primaries, replicas }) => ({
    layer: RedisLayer.layerCluster({
      nodes: primaries.map(({ port }) => ({ host, port })),
      ...{ username, password: Redacted.make(password), tls: { ca } }
    }),
    servers: [...primaries, ...replicas]
  }))

const lentCluster: Make = (options, ca) =>
  Effect.gen(function*() {
    const { primaries, replicas } = yield* clustered(options)
    const nodes = primaries.map(({ port }) => ({ host, port }))
    const client = yield* Effect.acquireRelease(
      Effect.sync(() => new Cluster(nodes, { redisOptions: { username, password, tls: { ca } } })),
      (client) => Effect.sync(() => client.disconnect())
    )
    return { layer: RedisLayer.layerClient(client), servers: [...primaries, ...replicas] }
  })

const topologies: ReadonlyArray<{ readonly name: string; readonly make: Make; readonly rules?: string }> = [
  { name: "one server", make: one },
  { name: "a primary that sentinels watch", make: sentinel },
  { name: "a cluster", make: cluster, rules: "RedisLayer.layerCluster" },
  { name: "a client of a cluster", make: lentCluster, rules: "RedisLayer.layerClient of a cluster" }
]

describe.each(topologies)("$name", ({ make, rules }) => {
  test("The library works over TLS with a password and only the documented permissions", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const tls = yield* certificate
      const further = rules === undefined ? [] : yield* furtherRules(rules)
      const args = ["--user", username, "on", ...yield* documentedRules, ...further]
      const { layer, sentinels = [], servers } = yield* make({ tls, args }, tls.ca)
      yield* useEverything.pipe(
        Effect.provide(Dlock.layer),
        Effect.provide(PubSubLayer.layer),
        Effect.provide(layer),
        TestEdition.silent
      )
      const refused = yield* Effect.forEach([...servers, ...sentinels], (server) => ask(server, refusedBy))
      assert.deepStrictEqual(refused.flat(), [])
    }))
})
