/** Locks that processes with version 1 of the record hold, wait for or have left, on the same prefix as present ones. */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { randomUUID } from "node:crypto"
import * as fs from "node:fs"
import type { Dlock } from "../../src/index.js"
import { released } from "../simulation/library.js"
import { connectRedis, flightKeysOf, keysOf, send } from "../store/backends.js"
import { Client, granted, refused, target } from "../store/clients.js"
import { Client as FlightClient, localMillis } from "../store/flights/clients.js"
import { plainRelease } from "../support/leaving.js"
import { longLimit } from "../support/longLimit.js"
import { redisUrl } from "../support/needs.js"
import { serve } from "../support/services.js"
import { releasedScripts } from "./scripts.js"

const script = (name: string) => fs.readFileSync(new URL(`../released/version1.${name}.lua`, import.meta.url), "utf8")
const [acquire, leave] = [script("acquire"), script("leave")]

const long = 20_000

const worldOf = (kind: Dlock.Kind) =>
  Effect.gen(function*() {
    const process = yield* connectRedis(redisUrl())
    const a = new Client(process, randomUUID())
    const name = keysOf({ kind, key: a.key })[0].replace(/:fence$/, "")
    const keys = ["fence", "state", "held", "queue", "alive"].map((part) => `${name}:${part}`)
    const run = (script: string, ...args: ReadonlyArray<string | number>) =>
      Effect.promise((): Promise<any> => process.client.eval(script, 5, ...keys, ...args).catch(String))
    const old = {
      /** Returns the result of the acquire, or the error. */
      acquire: (token: string, { ttl = long, wait = false } = {}) =>
        Effect.map(
          run(acquire, token, ttl, ttl, 1e15, Number(wait), 0, "inbox", `job ${token}`, 1, 1),
          (reply) => Array.isArray(reply) ? reply[1] as string : String(reply)
        ),
      leave: (token: string) => run(leave, 1, token, 0),
      /** Everything that Redis stores for the lock. */
      dump: Effect.promise(() => Promise.all(keys.map((key) => process.client.dump(key))))
    }
    return {
      a,
      old,
      client: process.client,
      dlock: (yield* serve(redisUrl(), { ttl: 900, commandTimeout: longLimit, prefix: "test" })).dlock
    }
  })

const world = worldOf("lock")

describe("a lock of a process with version 1 of the record", () => {
  it.live("A lock that a process of version 1 holds is reported as held, and is listed with its holder", () =>
    Effect.gen(function*() {
      const { a, dlock, old } = yield* world
      assert.strictEqual(yield* old.acquire("T"), "granted")
      const error = yield* Effect.flip(Effect.scoped(dlock.once(a.key)))
      assert.deepInclude({ ...error }, { _tag: "LockAcquisitionError", reason: "Held", holder: "job T" })
      assert.isTrue(Option.isNone(yield* dlock.withLockIfAvailable(Effect.void, a.key)))
      const several = yield* Effect.flip(Effect.scoped(dlock.multi([`${a.key}/free`, a.key])))
      assert.deepInclude({ ...several }, { _tag: "MultiLockError" })
      const listed = [...yield* Stream.runCollect(dlock.list({ startsWith: a.key }))]
      assert.lengthOf(listed, 1)
      const seen = yield* dlock.inspect(a.key)
      for (const one of [...listed, seen]) {
        assert.deepInclude(one, { key: a.key, permits: 1, used: 1, waiting: 0 })
        assert.deepInclude((one as typeof seen).holders[0], { metadata: "job T", fencingToken: seen.lastFencingToken })
      }
      assert.closeTo(Duration.toMillis(seen.holders[0]!.remaining), long, 5_000)
    }))

  it.live("A lock that a process of version 1 holds passes to a waiter within about a second after its release, with a higher fence", () =>
    Effect.gen(function*() {
      const { a, dlock, old } = yield* world
      yield* old.acquire("T")
      const { lastFencingToken } = yield* dlock.inspect(a.key)
      const waits = yield* Effect.forkChild(dlock.withLock((lock) => Effect.succeed(lock.fencingToken), a.key))
      const stands = yield* Effect.forkChild(dlock.singleton(a.key, Effect.succeed("ran"), undefined))
      // Longer than a waiter counts as alive.
      yield* Effect.sleep(1_200)
      assert.strictEqual(yield* old.acquire("U"), "refused")
      yield* old.leave("T")
      assert.isAbove(yield* Fiber.join(waits), lastFencingToken)
      assert.strictEqual(yield* Fiber.join(stands), "ran")
    }))

  it.live("A lock that a process of version 1 waits for is not granted before its turn", () =>
    Effect.gen(function*() {
      const { a, old } = yield* world
      yield* old.acquire("T")
      assert.strictEqual(yield* old.acquire("U", { wait: true }), "waiting")
      yield* old.leave("T")
      refused(yield* a.once("A"))
      yield* old.leave("U")
      granted(yield* a.once("A"))
    }))

  it.live("A lock that a process of version 1 has left stays in that version until the next acquire", () =>
    Effect.gen(function*() {
      const { a, dlock, old } = yield* world
      yield* old.acquire("T")
      yield* old.leave("T")
      assert.deepInclude(yield* dlock.inspect(a.key), { used: 0, holders: [] })
      assert.deepStrictEqual([...yield* Stream.runCollect(dlock.list({ startsWith: a.key }))], [])
      assert.strictEqual(yield* dlock.forceRelease(a.key), 0)
      assert.deepStrictEqual(yield* a.refresh("A"), { _tag: "Gone" })
      yield* a.leave("A")
      assert.strictEqual((yield* a.store.lower(target(a.key), "A", 1))._tag, "Gone")
      assert.strictEqual(yield* old.acquire("U"), "granted")
    }))

  it.live("A semaphore and a read-write lock of version 1 are read without a write, and are held while a process uses them", () =>
    Effect.gen(function*() {
      for (const kind of ["semaphore", "readWriteLock"] as const) {
        const { a, dlock, old } = yield* worldOf(kind)
        const semaphore = yield* dlock.semaphore(a.key, { permits: 3 })
        const both = yield* dlock.readWriteLock(a.key, { wait: 0 })
        const acquired = kind === "semaphore"
          ? Effect.map(semaphore.tryTake(1), Option.isSome)
          : Effect.match(both.read, { onFailure: () => false, onSuccess: () => true })
        yield* old.acquire("T")
        yield* old.leave("T")
        const idle = yield* old.dump
        assert.isNotNull(idle[0])
        assert.deepInclude(yield* dlock.inspect(a.key, kind), { used: 0, waiting: 0 })
        assert.deepStrictEqual([...yield* Stream.runCollect(dlock.list({ startsWith: a.key }))], [])
        if (kind === "semaphore") assert.strictEqual(yield* semaphore.available, 3)
        assert.deepStrictEqual(yield* old.dump, idle)
        assert.strictEqual(yield* old.acquire("U"), "granted")
        const [listed] = yield* Stream.runCollect(dlock.list({ startsWith: a.key }))
        assert.deepInclude(listed, { kind, key: a.key, used: 1 })
        assert.isFalse(yield* acquired)
        yield* old.leave("U")
        assert.isTrue(yield* acquired)
      }
    }).pipe(Effect.scoped))

  it.live("A lock that a process of version 1 holds cannot be released by force, and the error says which version can", () =>
    Effect.gen(function*() {
      const { a, dlock, old } = yield* world
      yield* old.acquire("T")
      const error = yield* Effect.flip(dlock.forceRelease(a.key))
      assert.deepInclude({ ...error }, { _tag: "BackendError", reason: "Refused", outcome: "NotApplied" })
      assert.match(error.message, /earlier version of effect-dlock holds this lock/)
    }))

  it.live("A process of version 1 is refused a lock that a process of this version has acquired", () =>
    Effect.gen(function*() {
      const { a, old } = yield* world
      yield* old.acquire("T", { ttl: 1 })
      yield* Effect.sleep(20)
      granted(yield* a.once("A"))
      assert.match(yield* old.acquire("U"), /WRONGTYPE/)
      yield* a.leave("A")
      assert.match(yield* old.acquire("U"), /WRONGTYPE/)
      granted(yield* a.once("B"))
    }))
})

describe("the released version", () => {
  const acquire = {
    token: "T",
    notAfter: 1e15,
    ttlMillis: long,
    livenessMillis: long,
    wait: false,
    subscribed: false,
    delayMillis: 0,
    inbox: "inbox",
    metadata: "",
    fence: 0,
    isProven: false
  }

  it.live("The released version does not read unknown fields of the record, and most of its releases delete them", () =>
    Effect.gen(function*() {
      const { client } = yield* connectRedis(redisUrl())
      const keys = keysOf(target(randomUUID()))
      const input = { ...acquire, claims: [{ keys, permits: 1, limit: 1 }] }
      const Lua = { ...released["4.0.0"].Lua, ...releasedScripts }
      const leaving = { locks: [keys], inbox: "inbox", items: [{ lock: 0, token: "T", ...plainRelease }] }
      yield* Effect.promise(async () => {
        await send(client, Lua.acquire, input)
        await client.hset(keys[0], "#new", "value")
        const [, again] = await send(client, Lua.acquire, input)
        assert.strictEqual(again._tag, "Granted")
        const [, [refreshed]] = await send(client, Lua.refresh, {
          locks: [keys],
          subscribed: true,
          items: [{ lock: 0, token: "T", ttlMillis: long, livenessMillis: long }]
        })
        assert.strictEqual(refreshed?._tag, "Held")
        assert.strictEqual(await client.hget(keys[0], "#new"), "value")
        const [, [left]] = await send(client, Lua.leave, leaving)
        assert.strictEqual(left?._tag, "Holder")
        assert.isNull(await client.hget(keys[0], "#new"))
      })
    }))

  it.live("The released version refuses a record of a later version, and changes nothing", () =>
    Effect.gen(function*() {
      const { client } = yield* connectRedis(redisUrl())
      const keys = keysOf(target(randomUUID()))
      const input = { ...acquire, claims: [{ keys, permits: 1, limit: 1 }] }
      yield* Effect.promise(async () => {
        await client.hset(keys[0], "#", "3 whatever")
        assert.match(
          await send(client, releasedScripts.acquire, input).then(String, String),
          /WRONGTYPE another version/
        )
        assert.deepStrictEqual(await client.hgetall(keys[0]), { "#": "3 whatever" })
      })
    }))
})

describe("a cached outcome of the present version", () => {
  for (const [release, { Lua }] of Object.entries(released)) {
    it.live(`R59: ${release} counts the age from the end of the job, and gets no outcome that a success has ended`, () =>
      Effect.gen(function*() {
        const process = yield* connectRedis(redisUrl())
        const a = new FlightClient(process, randomUUID())
        const terms = { flight: flightKeysOf(a.id), notAfter: 1e15, ttlMillis: long, inbox: "inbox", metadata: "" }
        const isServed = (keepMillis: number) =>
          Effect.gen(function*() {
            const token = randomUUID()
            const input = { ...terms, token, gaveUp: "", replaces: "", keepMillis, acceptsFailure: false, rejects: "" }
            const [, answer] = yield* Effect.promise(() => send(process.client, Lua.join, input))
            yield* a.leave(token)
            return "payload" in answer
          })
        yield* a.join("A")
        yield* a.finish("A", "x", { keep: 10 * long, endedAt: (yield* localMillis) - 2 * long })
        assert.deepStrictEqual([yield* isServed(10 * long), yield* isServed(long)], [true, false])
        yield* a.join("B")
        yield* a.finish("B", "null")
        assert.isFalse(yield* isServed(10 * long))
      }))
  }
})
