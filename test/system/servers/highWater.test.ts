/** The high-water mark on real servers: where released locks expire soon, and where they keep their day. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { DlockPromise } from "../../../src/index.js"
import { slotOf, tagOf } from "../../../src/internal/redis/driver/slots.js"
import { clientOf, redis, serveCold, test } from "../../support/faults.js"
import { untilFound } from "../../support/processes.js"
import type { RedisServer } from "../../support/redisServer.js"
import { ask, clustered, moveSlots, oneEndpoint } from "./topologies.js"

const [minute, day] = [60_000, 86_400_000]

const lifetimeOf = (server: RedisServer, key: string) => ask(server, (client) => client.pttl(key))

const recordOf = (key: string) => `dlock:lock:{${key}}:fence`
const markBeside = (key: string) => `dlock:highwater:{${tagOf(slotOf(key))}}`

const tokenOf = ({ fencingToken }: { readonly fencingToken: number }) => Effect.succeed(fencingToken)

/** The state after a record has expired, and the clock has stepped back by an hour. Returns the mark. */
const stepBack = (server: RedisServer, record: string, mark: string) =>
  ask(server, async (client) => {
    assert.strictEqual(await client.del(record), 1)
    assert.isAbove(await client.pttl(mark), day - minute)
    return client.hincrby(mark, "fence", 3_600_000_000)
  })

for (
  const [what, start, mark] of [["a server", redis, "dlock:highwater"], [
    "a cluster of one server",
    oneEndpoint,
    markBeside("a")
  ]] as const
) {
  test(`G69, R65: On ${what}, a released lock expires within a minute, and its tokens continue from the mark`, () =>
    Effect.gen(function*() {
      const server = yield* start
      const { dlock } = yield* serveCold(server.url)
      yield* dlock.withLock(Effect.void, "a", { ttl: day })
      assert.isBelow(yield* lifetimeOf(server, recordOf("a")), minute)
      const last = yield* stepBack(server, recordOf("a"), mark)
      assert.strictEqual((yield* dlock.inspect("a")).lastFencingToken, 0)
      assert.strictEqual(yield* dlock.withLock(tokenOf, "a"), last + 1)
    }))
}

test("R65: Each slot of a cluster has a mark, which moves with it", () =>
  Effect.gen(function*() {
    const { primaries } = yield* clustered()
    const [from, to] = [primaries[0]!, primaries[1]!]
    const cluster = { nodes: primaries.map(({ port }) => ({ host: "127.0.0.1", port })) }
    for (const isLent of [false, true]) {
      const key = tagOf(Number(isLent))
      const { dlock } = yield* serveCold("", { cluster, isLent })
      yield* dlock.withLock(Effect.void, key)
      assert.isBelow(yield* lifetimeOf(from, recordOf(key)), minute)
      const last = yield* stepBack(from, recordOf(key), markBeside(key))
      yield* moveSlots(from, to, [slotOf(key)])
      // A request that has not recognized the new server is repeated, which can use up a token.
      assert.closeTo(yield* dlock.withLock(tokenOf, key), last + 1.5, 0.5)
    }
  }))

test("R65: While a slot moves, a lock that is apart from its mark works, and creates no second mark", () =>
  Effect.gen(function*() {
    const { primaries } = yield* clustered()
    const [from, to] = [primaries[0]!, primaries[1]!]
    const [source, target] = [yield* clientOf(from.url), yield* clientOf(to.url)]
    const cluster = { nodes: primaries.map(({ port }) => ({ host: "127.0.0.1", port })) }
    // Only a lent client follows a key to the server that imports it.
    const { dlock } = yield* serveCold("", { cluster, isLent: true, ttl: minute })
    for (const [slot, movedFirst] of [/highwater/, /semaphore/].entries()) {
      const semaphore = yield* dlock.semaphore(tagOf(slot), { permits: 3, reentrant: "wait" })
      // A moving slot serves only locks of which both keys exist.
      for (let i = 0; i < 2; i++) yield* semaphore.take(1)
      yield* Effect.promise(async () => {
        await target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", await source.cluster("MYID"))
        await source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", await target.cluster("MYID"))
        const keys = (await source.cluster("GETKEYSINSLOT", slot, 10)).filter((key) => movedFirst.test(key))
        await source.migrate("127.0.0.1", to.port, "", 0, 5_000, "KEYS", ...keys)
      })
      yield* semaphore.take(1)
      yield* moveSlots(from, to, [slot])
      assert.isAbove(yield* lifetimeOf(to, `dlock:semaphore:{${tagOf(slot)}}:fence`), day)
    }
  }))

test("R65: The mark is under the key prefix of a client", () =>
  Effect.gen(function*() {
    const server = yield* redis
    const locks = DlockPromise.make({ url: server.url, redis: { keyPrefix: "app:" } })
    yield* Effect.promise(() => locks.withLock("a", () => Promise.resolve()).finally(() => locks.close()))
    assert.sameMembers(yield* ask(server, (client) => client.keys("*")), [
      `app:${recordOf("a")}`,
      "app:dlock:highwater",
      "app:dlock:server"
    ])
  }))

const obstacles: Record<string, readonly [string, ...Array<string>]> = {
  "a narrow ACL": ["ACL", "SETUSER", "app", "resetkeys", "~dlock:lock:*"],
  "a server that does not identify itself": ["ACL", "SETUSER", "app", "-info"],
  "eviction by the nearest expiry, and no pins": ["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"],
  "another program's string in place of the mark": ["SET", "dlock:highwater", "theirs"],
  "another program's hash in place of the mark": ["HSET", "dlock:highwater", "name", "theirs"]
}

for (const [what, command] of Object.entries(obstacles)) {
  test(`R65: With ${what}, locks work and their records stay for a day`, () =>
    Effect.gen(function*() {
      const server = yield* redis
      const dumpMark = ask(server, (client) => client.dump("dlock:highwater"))
      yield* ask(server, async (client) => {
        await client.call("ACL", "SETUSER", "app", "on", ">pass", "~*", "&*", "+@all", "-persist")
        await client.config("SET", "maxmemory", "1gb")
        await client.call(...command)
      })
      const before = yield* dumpMark
      const { dlock } = yield* serveCold(`redis://app:pass@127.0.0.1:${server.port}`)
      // R86 (pins): scripts try to pin until the server has refused that, and only then does `health` name the policy.
      if (command.includes("volatile-ttl")) {
        yield* untilFound(Effect.orDie(dlock.health), ({ servers }) => servers[0]?.evictsBy !== undefined)
      }
      yield* Effect.forEach([..."abbb"], (key) => dlock.withLock(Effect.void, key), { concurrency: "unbounded" })
      for (const key of "ab") assert.isAbove(yield* lifetimeOf(server, recordOf(key)), day)
      assert.strictEqual(yield* dumpMark, before)
    }))
}
