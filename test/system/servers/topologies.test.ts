/** The topologies that the other tests in this folder need start up, replicate and fail over. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Cluster } from "ioredis"
import { waitFor } from "../../support/until.js"
import { ask, clustered, replicated, watched } from "./topologies.js"

describe("the test topologies", () => {
  it.live("A replica receives the writes of its primary", () =>
    Effect.gen(function*() {
      const { primary, replicas } = yield* replicated({ replicas: 2 })
      yield* ask(primary, (client) => client.set("k", "v"))
      for (const replica of replicas) {
        yield* ask(replica, (client) => waitFor(async () => await client.get("k") === "v"))
      }
    }))

  it.live("sentinels replace a primary that was killed", () =>
    Effect.gen(function*() {
      const { name, primary, replicas: [replica], sentinels } = yield* watched()
      yield* Effect.promise(() => primary.kill())
      const isReplaced = ([_, port]: ReadonlyArray<string>) => Number(port) === replica!.port
      for (const sentinel of sentinels) {
        yield* ask(sentinel, (client) =>
          waitFor(
            // SAFETY: the reply is the address of the primary.
            () => client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name) as Promise<Array<string>>,
            20_000,
            isReplaced
          ))
      }
      yield* ask(replica!, (client) => client.set("k", "v"))
    }))

  it.live("a cluster serves all slots", () =>
    Effect.gen(function*() {
      const { primaries } = yield* clustered()
      const cluster = yield* Effect.acquireRelease(
        Effect.sync(() => new Cluster(primaries.map(({ port }) => ({ host: "127.0.0.1", port })))),
        (cluster) => Effect.sync(() => cluster.disconnect())
      )
      const keys = Array.from({ length: 50 }, (_, i) => `k${i}`)
      yield* Effect.promise(() => Promise.all(keys.map((key) => cluster.set(key, key))))
      const sizes = yield* Effect.forEach(primaries, (node) => ask(node, (client) => client.dbsize()))
      assert.strictEqual(sizes.reduce((sum, size) => sum + size), keys.length)
      assert.isTrue(sizes.every((size) => size > 0))
    }))
})
