/** `Fencing.write` on a client of node-redis. */
import { assert, it } from "@effect/vitest"
import { DlockPromise, Fencing } from "effect-dlock"
import * as Effect from "effect/Effect"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { rejectionOf } from "../../api/promise/support.js"
import { openClient } from "../../store/backends.js"
import { redisUrl } from "../../support/needs.js"
import { load } from "./clients.js"

const former = { key: "k", fencingToken: 7 }
const later = { key: "k", fencingToken: 8 }

const connect = (name: "redis" | "redis5", options: { readonly keyPrefix?: string } = {}) =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const client = (await load(name)).createClient({ url: redisUrl(), ...options })
      await client.connect()
      return client
    }),
    (client) => Effect.sync(() => client.destroy())
  )

for (const name of ["redis", "redis5"] as const) {
  it.live(`${name} writes numbers and bytes, and a former holder is rejected`, () =>
    Effect.gen(function*() {
      const client = yield* connect(name)
      const reader = yield* openClient(redisUrl())
      const key = randomUUID()
      assert.strictEqual(yield* Fencing.write(client, former, key, "SET", 1), "OK")
      assert.strictEqual(yield* Fencing.write(client, later, key, "APPEND", Buffer.of(0xff)), 2)
      const lost = yield* Effect.flip(Fencing.write(client, former, key, "SET", "late"))
      assert.deepInclude(lost, { _tag: "LockLostError", reason: "Superseded", fencingToken: 7 })
      const refused = yield* Effect.flip(Fencing.write(client, later, key, "LPUSH", "one"))
      assert.deepInclude(refused, { _tag: "BackendError", reason: "Refused" })
      assert.deepStrictEqual(yield* Effect.promise(() => reader.getBuffer(key)), Buffer.of(0x31, 0xff))
    }))
}

it.live("node-redis and ioredis share a key and its fence under one `keyPrefix`", () =>
  Effect.gen(function*() {
    const nodeRedis = yield* connect("redis", { keyPrefix: "app:" })
    const ioredis = yield* Effect.acquireRelease(
      Effect.sync(() => new Redis(redisUrl(), { keyPrefix: "app:" })),
      (client) => Effect.sync(() => client.disconnect())
    )
    const key = randomUUID()
    yield* Fencing.write(nodeRedis, later, key, "SET", "new")
    assert.deepInclude(yield* Effect.flip(Fencing.write(ioredis, former, key, "SET", "old")), { reason: "Superseded" })
    assert.strictEqual(yield* Effect.promise(() => ioredis.get(key)), "new")
  }))

it("A wrong client is a `TypeError` in both APIs", async () => {
  const { createCluster } = await load("redis")
  const needs = /^TypeError: effect-dlock: a fenced write needs an ioredis/
  const cases = [
    [createCluster({ rootNodes: [{ url: redisUrl() }] }), needs],
    [redisUrl(), needs],
    [undefined, needs],
    [Promise.resolve(), /^TypeError: .* Await it first/]
  ] as const
  for (const [client, expected] of cases) {
    const write = Fencing.write(client as never, later, "key", "INCR")
    assert.match(String(await Effect.runPromise(Effect.catchDefect(write, Effect.succeed))), expected)
    assert.match(String(await rejectionOf(DlockPromise.fencedWrite(client as never, later, "key", "INCR"))), expected)
  }
})
