/** `Fencing.write` on a cluster, where a key and its fence must be in one slot. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Cluster, Redis } from "ioredis"
import { Fencing } from "../../../src/index.js"
import { test } from "../../support/faults.js"
import { clustered, oneEndpoint } from "./topologies.js"

const keys = ["report", "a}b", "a{b", "a{}b", "}{", "{tag}:report", "x{tag}y{other}", "{a}b}", "{}", "ü}"]

const open = <Client extends Redis | Cluster>(create: () => Client) =>
  Effect.acquireRelease(Effect.sync(create), (client) => Effect.sync(() => client.disconnect()))

const holder = (fencingToken: number) => ({ key: "k", fencingToken })

test("a cluster accepts a fenced write to any key, with and without a prefix of the client", () =>
  Effect.gen(function*() {
    const { primaries } = yield* clustered()
    const nodes = primaries.map(({ port }) => ({ host: "127.0.0.1", port }))
    for (const keyPrefix of ["", "app:", "{app}:"]) {
      const client = yield* open(() => new Cluster(nodes, { keyPrefix }))
      for (const key of keys) {
        const write = (fencingToken: number) =>
          Fencing.write(client, { key: "k", fencingToken }, key, "SET", fencingToken)
        assert.strictEqual(yield* write(8), "OK", keyPrefix + key)
        assert.deepInclude(yield* Effect.flip(write(7)), { _tag: "LockLostError", reason: "Superseded" })
        assert.strictEqual(yield* Effect.promise(() => client.get(key)), "8")
      }
    }
  }))

test("one endpoint in front of shards accepts the same writes, and shares their fences with a cluster client", () =>
  Effect.gen(function*() {
    const { port, url } = yield* oneEndpoint
    for (const keyPrefix of ["", "app:", "{app}:"]) {
      const single = yield* open(() => new Redis(url, { keyPrefix }))
      const cluster = yield* open(() => new Cluster([{ host: "127.0.0.1", port }], { keyPrefix }))
      for (const key of keys) {
        const write = (client: Redis | Cluster, token: number) => Fencing.write(client, holder(token), key, "INCR")
        assert.strictEqual(yield* write(single, 8), 1, keyPrefix + key)
        assert.deepInclude(yield* Effect.flip(write(cluster, 7)), { reason: "Superseded" })
        assert.strictEqual(yield* write(cluster, 9), 2)
        assert.deepInclude(yield* Effect.flip(write(single, 8)), { reason: "Superseded" })
        // The keys `a}b` and `{a}b}` can have the same fence.
        yield* Effect.promise(() => single.flushall())
      }
    }
  }))
