/** R86 (pins) on a cluster, where each slot has its own set. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { serve, test } from "../../support/faults.js"
import { ask, oneEndpoint } from "./topologies.js"

const minute = 60_000

for (const [whose, isLent] of [["the library's connections", false], ["a caller's client", true]] as const) {
  test(`G118, R86: On ${whose} to a cluster, pins follow the policy, and leave nothing behind`, () =>
    Effect.gen(function*() {
      const server = yield* oneEndpoint
      yield* ask(server, (client) => client.config("SET", "maxmemory", "100mb"))
      let skipped = 0
      const cluster = { nodes: [{ host: "127.0.0.1", port: server.port }] }
      const { dlock } = yield* serve(server.url, { cluster, isLent, ttl: 10 * minute, commandTimeout: 5 * minute })
        .pipe(TestEdition.byClock(() => performance.now() + skipped))
      const isPinned = (key: string) =>
        ask(server, async (client) => await client.pttl(`dlock:lock:{${key}}:fence`) === -1)
      const changeTo = (policy: string, pins: boolean) =>
        Effect.gen(function*() {
          yield* ask(server, (client) => client.config("SET", "maxmemory-policy", policy))
          skipped += minute
          // The first call sends `INFO`, whose reply sends the script. The second waits for that, and the third obeys it.
          for (const key of ["first", "second"]) yield* dlock.withLock(Effect.void, key)
          assert.strictEqual(yield* dlock.withLock(isPinned("third"), "third"), pins, policy)
        })
      yield* dlock.withLock(Effect.void, "k")
      yield* changeTo("volatile-lru", true)
      yield* Effect.scoped(Effect.gen(function*() {
        yield* dlock.lock("k")
        assert.isTrue(yield* isPinned("k"))
        yield* changeTo("noeviction", false)
      }))
      assert.isFalse(yield* isPinned("k"))
      const pinned = yield* ask(server, async (client) => {
        const sets = await client.keys("dlock:highwater*:pins")
        return (await Promise.all(sets.map((set) => client.zrange(set, 0, "-1")))).flat()
      })
      assert.deepStrictEqual(pinned.filter((key) => key.startsWith("dlock:lock:")), [])
    }))
}
