/** What Redis refuses, in whole or in part, and what is left behind when it does (R8). */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import type { BackendError } from "../../src/DlockError.js"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import { plainRelease } from "../support/leaving.js"
import { needsRedis7, redisUrl } from "../support/needs.js"
import type { RedisServerOptions } from "../support/redisServer.js"
import { redisWith } from "../support/redisServer.js"
import { allKeys } from "../support/redisSpy.js"
import type { RedisOptions } from "./backends.js"
import { connectRedis, keysOf, send } from "./backends.js"
import { almost, Client, gone, granted, held, long, target, waiting } from "./clients.js"

/**
 * Asserts that the error is a refusal with the message of Redis. Every refusal is temporary, except for a foreign key.
 */
const isRefusal = (error: BackendError | undefined, words: RegExp, outcome: BackendError["outcome"] = "NotApplied") => {
  assert.strictEqual(error?._tag, "BackendError")
  const reason = words.test("WRONGTYPE") ? "Refused" : "RefusedForNow"
  assert.deepInclude({ reason: error?.reason, outcome: error?.outcome }, { reason, outcome })
  assert.match(error?.message ?? "", words)
}

const connect = (url: string, key: string = randomUUID(), options?: RedisOptions) =>
  Effect.map(
    connectRedis(url, options),
    (process) => Object.assign(new Client(process, key), { redis: process.client })
  )

/** With a single item, it does not matter whether the item or the whole call fails. */
const leaveError = (a: Client, token: string): Effect.Effect<BackendError | undefined> =>
  a.store.leave([{ target: target(a.key), token }]).pipe(
    Effect.map(([answer]) => answer?._tag === "Failed" ? answer.error : undefined),
    Effect.catch(Effect.succeed)
  )

/** Values of another program under one of the two keys of a lock. The library itself uses a hash for the first. */
const foreign = {
  "a list as the record": (client: Redis, [record]: Lua.LockKeys) => client.rpush(record, "foreign"),
  "a hash as the record": (client: Redis, [record]: Lua.LockKeys) => client.hset(record, "name", "foreign"),
  "a hash as the order": (client: Redis, [, order]: Lua.LockKeys) => client.hset(order, "foreign", "1")
}

type Foreign = keyof typeof foreign

const put = (client: Redis, key: string, name: Foreign) =>
  Effect.promise<unknown>(() => foreign[name](client, keysOf(target(key))))

/**
 * The content of a key, and whether it expires. The fields of a hash are sorted, because Redis reorders them while it
 * resizes the hash, even without a write.
 */
const contentOf = async (client: Redis, name: string): Promise<unknown> =>
  await client.type(name) === "hash"
    ? Object.entries(await client.hgetall(name)).sort()
    : client.dumpBuffer(name)

const dumpOf = (client: Redis, key: string) =>
  Effect.promise(() =>
    Promise.all(
      keysOf(target(key)).map(async (name) => {
        const content = await contentOf(client, name)
        return content && [content, await client.pttl(name) > 0]
      })
    )
  )

describe("a value of another program under a key of the lock", () => {
  const url = redisUrl()

  for (const name of Object.keys(foreign) as ReadonlyArray<Foreign>) {
    it.live(`G6, G53: A value of another program stays unchanged, and every command fails with the error of Redis (${name})`, () =>
      Effect.gen(function*() {
        const a = yield* connect(url)
        yield* put(a.redis, a.key, name)
        const before = yield* dumpOf(a.redis, a.key)
        assert.strictEqual(before.filter((value) => value !== null).length, 1)
        isRefusal(yield* Effect.flip(a.once("A")), /WRONGTYPE/)
        isRefusal(yield* Effect.flip(a.lock("A")), /WRONGTYPE/)
        isRefusal(yield* Effect.flip(a.revoke(Number.MAX_SAFE_INTEGER)), /WRONGTYPE/)
        // `inspect` changes nothing, and shows no holder in a hash of another program.
        if (name === "a hash as the record") assert.deepInclude(yield* a.inspect(), { used: 0, holders: [] })
        else isRefusal(yield* Effect.flip(a.inspect()), /WRONGTYPE/)
        const renewed = yield* a.refresh("A")
        isRefusal(renewed._tag === "Failed" ? renewed.error : undefined, /WRONGTYPE/)
        isRefusal(yield* leaveError(a, "A"), /WRONGTYPE/)
        assert.deepStrictEqual(yield* dumpOf(a.redis, a.key), before)
      }))

    it.live(`A value of another program fails an acquire of several locks as a whole (${name})`, () =>
      Effect.gen(function*() {
        const a = yield* connect(url)
        const keys = ["1", "2", "3"].map((i) => `${a.key}-${i}`)
        yield* put(a.redis, keys[1]!, name)
        const claims = keys.map((key) => ({ ...target(key), permits: 1, limit: 1 }))
        isRefusal(yield* Effect.flip(a.store.acquire({ ...a.request("A", false), claims })), /WRONGTYPE/)
        for (const free of [keys[0]!, keys[2]!]) {
          assert.deepStrictEqual(yield* dumpOf(a.redis, free), [null, null])
        }
      }))

    it.live(`A value of another program fails only one item of a batch (${name})`, () =>
      Effect.gen(function*() {
        const a = yield* connect(url)
        const keys = ["1", "2", "3"].map((i) => `${a.key}-${i}`)
        for (const key of keys) yield* a.once("A", { key, ttl: 30_000 })
        for (const key of keys) yield* a.lock("B", { key })
        const [record, order] = keysOf(target(keys[1]!))
        yield* Effect.promise(() => a.redis.del(name === "a hash as the order" ? order : record))
        yield* put(a.redis, keys[1]!, name)
        const before = yield* dumpOf(a.redis, keys[1]!)
        // A single holder is not in the order.
        const [token, tag] = name === "a hash as the order" ? ["B", "Waiting"] : ["A", "Held"]
        const of = (token: string) =>
          keys.map((key) => ({ target: target(key), token, ttlMillis: long, livenessMillis: long }))

        const answer = yield* a.store.refresh({ items: of(token!), subscribed: true })
        assert.deepStrictEqual(answer.map(({ _tag }) => _tag), [tag, "Failed", tag])
        const failed = answer[1]!
        isRefusal(failed._tag === "Failed" ? failed.error : undefined, /WRONGTYPE/)

        const left = yield* a.store.leave(of("A"))
        assert.deepStrictEqual(left.map(({ _tag }) => _tag), ["Left", "Failed", "Left"])
        const refused = left[1]!
        isRefusal(refused._tag === "Failed" ? refused.error : undefined, /WRONGTYPE/)
        for (const key of [keys[0]!, keys[2]!]) held(yield* a.refresh("B", { key }))
        assert.deepStrictEqual(yield* dumpOf(a.redis, keys[1]!), before)
      }))
  }

  it.live("A string, or a hash of another version, stays unchanged in place of a lock", () =>
    Effect.gen(function*() {
      const a = yield* connect(url)
      const [record] = keysOf(target(a.key))
      yield* Effect.promise(() => a.redis.set(record, "foreign"))
      isRefusal(yield* Effect.flip(a.once("A")), /WRONGTYPE/)
      assert.strictEqual(yield* Effect.promise(() => a.redis.get(record)), "foreign")
      yield* Effect.promise(() => a.redis.multi().del(record).hset(record, "#", "3 whatever").exec())
      isRefusal(yield* Effect.flip(a.once("A")), /WRONGTYPE/)
      assert.strictEqual(yield* Effect.promise(() => a.redis.hget(record, "#")), "3 whatever")
      assert.strictEqual(yield* Effect.promise(() => a.redis.exists(...keysOf(target(a.key)))), 1)
    }))
})

/** Everything in the database, except what changes by itself. */
const everything = (client: Redis, url: string) =>
  Effect.promise(async () => {
    const keys = await allKeys(url)
    return Promise.all(keys.map(async (key) => [key, await contentOf(client, key)]))
  })

const ownServer = (serverOptions?: RedisServerOptions, options?: RedisOptions) =>
  Effect.gen(function*() {
    const { url } = yield* redisWith(serverOptions)
    const a = yield* connect(url, "key", options)
    const b = yield* connect(url, "key", options)
    const admin = (command: string) => Effect.promise(() => a.redis.call(...command.split(" ") as [string]))
    return { url, a, b, admin, everything: everything(a.redis, url) }
  })

describe("a full Redis", () => {
  const fill = { args: ["--maxmemory-policy", "noeviction"] }

  it.live("A full Redis refuses an acquire, which leaves nothing", () =>
    Effect.gen(function*() {
      const { a, admin, b, everything } = yield* ownServer(fill)
      yield* a.once("A")
      const before = yield* everything
      yield* admin("CONFIG SET maxmemory 1")
      isRefusal(yield* Effect.flip(b.once("B", { key: "free" })), /OOM/)
      isRefusal(yield* Effect.flip(b.lock("B")), /OOM/)
      const claims = ["free 1", "free 2"].map((key) => ({ ...target(key), permits: 1, limit: 1 }))
      isRefusal(yield* Effect.flip(b.store.acquire({ ...b.request("B", false), claims })), /OOM/)
      assert.deepStrictEqual(yield* everything, before)
      yield* admin("CONFIG SET maxmemory 0")
      granted(yield* b.once("B", { key: "free" }))
    }))

  it.live("A full Redis still renews, keeps waiters alive, releases, grants and notifies", () =>
    Effect.gen(function*() {
      const { a, admin, b, url } = yield* ownServer(fill)
      const c = yield* connect(url, "key")
      yield* a.once("A", { ttl: 30_000 })
      yield* b.lock("B", { liveness: 30_000 })
      yield* c.lock("C", { subscribed: false })
      yield* admin("CONFIG SET maxmemory 1")
      almost(held(yield* a.refresh("A", { ttl: 50_000 })).remainingMillis, 50_000)
      almost(waiting(yield* b.refresh("B", { liveness: 50_000 })).remainingMillis, 50_000)
      waiting(yield* c.refresh("C", { subscribed: true }))
      yield* a.leave("A")
      const { fence } = held(yield* b.refresh("B"))
      assert.deepStrictEqual(yield* b.events, [{ _tag: "Granted", token: "B", fence }])
      assert.strictEqual(yield* a.revoke(fence), 1)
      const next = held(yield* c.refresh("C")).fence
      assert.deepStrictEqual(yield* c.events, [{ _tag: "Granted", token: "C", fence: next }])
      yield* c.leave("C")
      assert.deepInclude(yield* a.inspect(), { used: 0, waiting: 0 })
    }))

  it.live("A full Redis still grants to several waiters after a release, and passes over an unreachable one", () =>
    Effect.gen(function*() {
      const { a, admin, b, url } = yield* ownServer(fill)
      const c = yield* connect(url, "key")
      yield* a.once("A", { limit: 2, permits: 2 })
      for (const token of ["C", "C2"]) yield* c.lock(token, { limit: 2 })
      for (const token of ["B", "B2"]) yield* b.lock(token, { limit: 2 })
      yield* c.process.deafen
      yield* admin("CONFIG SET maxmemory 1")
      yield* a.leave("A")
      const told = (yield* b.events).map((event) => "token" in event && event.token)
      assert.deepStrictEqual(told, ["B", "B2"])
      for (const token of ["B", "B2"]) held(yield* b.refresh(token))
      assert.deepInclude(yield* a.inspect(), { used: 2 })
    }))

  it.live("A full Redis still writes the tombstone of an acquire without an answer", () =>
    Effect.gen(function*() {
      const { a, admin } = yield* ownServer(fill)
      yield* admin("CONFIG SET maxmemory 1")
      const items = [{ lock: 0, token: "A", ...plainRelease, tombstoneUntil: Date.now() + 30_000 }]
      const input = { locks: [keysOf(target("key"))], inbox: "", items }
      const left = yield* Effect.promise(() => send(a.redis, Lua.leave, input))
      assert.deepStrictEqual(left[1], [{ _tag: "Absent" }])
      yield* admin("CONFIG SET maxmemory 0")
      gone(yield* a.once("A"))
    }))
})

describe("a Redis that accepts no writes", () => {
  const ways = [
    ["READONLY", "REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE"],
    ["NOREPLICAS", "CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"]
  ] as const

  for (const [words, begin, end] of ways) {
    it.live(`A Redis that accepts no writes refuses with ${words}, and changes nothing`, (context) =>
      Effect.gen(function*() {
        if (words === "NOREPLICAS") needsRedis7(context, "min-replicas-to-write in scripts")
        // R40: a connection of our own would look for another server.
        const { a, admin, b, everything } = yield* ownServer({}, { owned: false })
        const refusal = new RegExp(words)
        const fence = granted(yield* a.once("A"))
        yield* b.lock("B")
        const before = yield* everything
        yield* admin(begin)
        isRefusal(yield* Effect.flip(b.once("B2", { key: "free" })), refusal)
        isRefusal(yield* Effect.flip(b.lock("B2")), refusal)
        isRefusal(yield* Effect.flip(b.revoke(fence)), refusal)
        for (const token of ["A", "B"]) {
          const refreshed = Effect.map(
            a.refresh(token),
            (answer) => answer._tag === "Failed" ? answer.error : undefined
          )
          isRefusal(yield* Effect.catch(refreshed, Effect.succeed), refusal)
        }
        isRefusal(yield* leaveError(a, "A"), refusal)
        assert.deepInclude(yield* b.inspect(), { used: 1, waiting: 1 })
        assert.deepStrictEqual(yield* everything, before)
        assert.deepStrictEqual(yield* b.events, [])
        yield* admin(end)
        assert.strictEqual(held(yield* a.refresh("A")).fence, fence)
        yield* a.leave("A")
        held(yield* b.refresh("B"))
      }))
  }
})
