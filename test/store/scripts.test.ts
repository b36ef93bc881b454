import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import * as fs from "node:fs"
import { wrap } from "../../src/internal/redis/connection/tags.js"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import * as RedisStore from "../../src/internal/redis/redisStore.js"
import { luaFileNamed } from "../support/luaFiles.js"
import { redisUrl } from "../support/needs.js"
import { redis as ownServer } from "../support/redisServer.js"
import { commandCounts, watchCommands } from "../support/redisSpy.js"
import { recordScripts, scriptsOf, scriptsRun } from "../support/scripts.js"
import type { RedisOptions } from "./backends.js"
import { connectRedis, keysOf, openClient } from "./backends.js"
import { Client, granted, held, long, refused, target, together, waiting } from "./clients.js"

const url = redisUrl()

const connect = (options?: RedisOptions, key: string = randomUUID()) =>
  Effect.map(
    connectRedis(url, options),
    (process) => Object.assign(new Client(process, key), { redis: process.client })
  )

const numbers = (count: number): Array<number> => Array.from({ length: count }, (_, i) => i)

/** The fence in the record. */
const fenceText = (client: Effect.Success<ReturnType<typeof connect>>) =>
  Effect.promise(() => client.redis.hget(keysOf(target(client.key))[0], "#").then((state) => state?.split(" ")[5]))

const isGrowing = (fences: ReadonlyArray<number>): void =>
  fences.forEach((fence, i) => assert.isAbove(fence, fences[i - 1] ?? 0))

describe("the scripts", () => {
  it.live("The hash of a script is the one that Redis computes", () =>
    Effect.gen(function*() {
      const client = yield* openClient(url)
      for (const { lua, name, sha } of scriptsOf(Lua)) {
        assert.strictEqual(yield* Effect.promise(() => client.script("LOAD", wrap(lua))), sha, name)
      }
    }))

  it.live("Scripts work after SCRIPT FLUSH", () =>
    Effect.gen(function*() {
      const { url } = yield* ownServer
      const process = yield* connectRedis(url)
      const a = new Client(process, randomUUID())
      const afterFlush = <A, E>(call: Effect.Effect<A, E>) =>
        Effect.andThen(Effect.promise(() => process.client.script("FLUSH")), call)
      const fence = granted(yield* afterFlush(a.once("A")))
      held(yield* afterFlush(a.refresh("A")))
      assert.strictEqual((yield* afterFlush(a.inspect())).lastFence, fence)
      assert.strictEqual(yield* afterFlush(a.revoke(fence)), 1)
      yield* afterFlush(a.leave("A"))
      granted(yield* afterFlush(a.lock("A2")))
      // After one refusal, the other scripts are sent with their text at once.
      const calls = recordScripts(process.client)
      yield* a.refresh("A2")
      yield* a.refresh("A2")
      yield* afterFlush(a.refresh("A2"))
      assert.deepStrictEqual(calls.map(({ command }) => command), ["eval", "evalsha", "evalsha", "eval"])
    }))

  it.live("5,000 fences out of the queue grow, and answers, messages and keys agree on every digit", () =>
    Effect.gen(function*() {
      const a = yield* connect()
      const fences: Array<number> = []
      for (let first = 0; first < 5000; first += 500) {
        if (first === 0) yield* a.once("0")
        const rounds = numbers(500).map((i) => i + first)
        const answers: ReadonlyArray<any> = yield* together(rounds.flatMap((i) => [
          a.lock(`${i + 1}`),
          a.leave(`${i}`),
          a.refresh(`${i + 1}`),
          fenceText(a)
        ]))
        rounds.forEach((_, i) => {
          const { fence } = held(answers[4 * i + 2])
          assert.strictEqual(answers[4 * i + 3], String(fence))
          fences.push(fence)
        })
      }
      isGrowing(fences)
      assert.deepStrictEqual(
        yield* a.events,
        fences.map((fence, i) => ({ _tag: "Granted", token: `${i + 1}`, fence }))
      )
    }))

  it.live("1,000 fences of a free lock grow, and answers and keys agree on every digit", () =>
    Effect.gen(function*() {
      const a = yield* connect()
      const fences: Array<number> = []
      for (let i = 0; i < 1_000; i++) {
        fences.push(granted(yield* a.once(`${i}`)))
        assert.strictEqual(yield* fenceText(a), String(fences.at(-1)))
        yield* a.leave(`${i}`)
      }
      isGrowing(fences)
    }))

  it.live("G3, G82: Fences continue from the last one when that is ahead of the server's clock", () =>
    Effect.gen(function*() {
      // The high-water mark passes such a fence on to all new keys of its prefix.
      const prefix = randomUUID()
      const a = yield* connect({ prefix })
      const fence = granted(yield* a.once("A"))
      yield* a.leave("A")
      // As it is after the clock stepped back by an hour.
      const ahead = fence + 3_600_000_000
      const [record] = keysOf(target(a.key), prefix)
      yield* Effect.promise(async () => {
        const state = await a.redis.hget(record, "#")
        await a.redis.hset(record, "#", state!.replace(String(fence), String(ahead)))
      })
      for (const [i, token] of ["B", "C", "D"].entries()) {
        assert.strictEqual(granted(yield* a.once(token)), ahead + 1 + i)
        yield* a.leave(token)
      }
    }))

  it.live("An acquire takes one more round trip when the server's clock has stepped forward", () =>
    Effect.gen(function*() {
      const client = yield* openClient(url)
      const pubSub = yield* openClient(url)
      Object.assign(client, { time: () => Promise.resolve(["1000000000", "0"]) })
      const calls = recordScripts(client)
      const { store } = yield* RedisStore.make({
        redis: { client, owned: false },
        pubSub: { client: pubSub, owned: false },
        prefix: "test",
        commandTimeout: Duration.seconds(1),
        inboxId: randomUUID()
      })
      const a = new Client({ store, deafen: Effect.void }, randomUUID())
      granted(yield* a.once("A"))
      assert.strictEqual(calls.length, 2)
      granted(yield* a.once("A"))
      assert.strictEqual(calls.length, 3)
    }))
})

describe("the clock of a script", () => {
  it.live("R23: Each script reads the time once", () =>
    Effect.gen(function*() {
      const { url } = yield* ownServer
      const process = yield* connectRedis(url)
      const [a, b] = [new Client(process, randomUUID()), new Client(process, randomUUID())]
      const timesRead = async () => (await commandCounts(url))["time"] ?? 0
      const counts = Effect.promise(() => Promise.all([timesRead(), scriptsRun(process.client)]))
      const before = yield* counts
      const two = { limit: 2 }
      // Free, refused, waiting behind permits and behind a lock, known, renewed, lowered, passed on, over, looked at.
      yield* a.once("A", two)
      yield* a.lock("B", { ...two, permits: 2, ttl: 5 })
      yield* a.once("C", two)
      yield* a.lock("D", { ...two, liveness: 5 })
      yield* a.lock("A", two)
      yield* Effect.sleep(10)
      yield* a.lock("E", two)
      for (const token of ["A", "B", "E"]) yield* a.refresh(token)
      yield* a.leave("A", "E")
      yield* b.once("F")
      yield* b.lock("G")
      yield* b.lock("H")
      yield* b.leave("F")
      yield* b.revoke(Number.MAX_SAFE_INTEGER, true)
      yield* b.revoke(Number.MAX_SAFE_INTEGER)
      yield* b.store.lower(target(b.key), "H", 1)
      yield* b.inspect()
      const after = yield* counts
      assert.isAtLeast(after[1] - before[1], 18)
      assert.strictEqual(after[0] - before[0], after[1] - before[1])
    }))
})

describe("a prefix", () => {
  for (const prefix of ["", "dlock", "a:b", "{tag}", "100%", "with space", "tab\tand\nnewline", "日本 🎈"]) {
    it.live(`The prefix ${JSON.stringify(prefix)} does not change metadata and messages`, () =>
      Effect.gen(function*() {
        const a = yield* connect({ prefix })
        const b = yield* connect({ prefix }, a.key)
        yield* a.once("A", { metadata: "host 1" })
        assert.strictEqual(refused(yield* b.once("B"))[0]!.holder?.metadata, "host 1")
        waiting(yield* b.lock("B2"))
        yield* a.leave("A")
        const { fence } = held(yield* b.refresh("B2"))
        assert.deepStrictEqual(yield* b.events, [{ _tag: "Granted", token: "B2", fence }])
      }))
  }

  it.live("Locks with the same key and another prefix are independent", () =>
    Effect.gen(function*() {
      const key = randomUUID()
      for (const [i, prefix] of ["", "a", "a:lock", "a%3Alock"].entries()) {
        granted(yield* (yield* connect({ prefix }, `${i === 1 ? "lock:" : ""}${key}`)).once("A"))
      }
    }))
})

/** CRC-16/XMODEM of the hash tag, as in the cluster specification of Redis. */
const slotOf = (key: string): number => {
  const open = key.indexOf("{")
  const close = key.indexOf("}", open + 1)
  let crc = 0
  for (const byte of Buffer.from(open >= 0 && close > open + 1 ? key.slice(open + 1, close) : key)) {
    crc ^= byte << 8
    for (let bit = 0; bit < 8; bit++) crc = (crc & 0x8000 ? crc << 1 ^ 0x1021 : crc << 1) & 0xffff
  }
  return crc % 16384
}

describe("the keys of a script", () => {
  it("Slots are computed as Redis computes them", () => {
    assert.strictEqual(slotOf("123456789"), 0x31c3)
    assert.strictEqual(slotOf("a{123456789}b{c}"), 0x31c3)
    assert.strictEqual(slotOf("foo{}{bar}"), slotOf("foo{}{bar}x{}".slice(0, -3)))
  })

  it.live("The two keys of a lock are in one slot, whatever its key is", () =>
    Effect.gen(function*() {
      const nasty = [
        "a",
        "{",
        "}",
        "{}",
        "}{",
        "{}{a}",
        "{a}b",
        "a}b{c",
        "a{b{c}",
        "{{a}}",
        "=a",
        "=a{b}",
        "a:b:fence",
        "%7B"
      ]
      for (const prefix of ["test", "", "{p}", "a{b}c", "{}"]) {
        const a = yield* connect({ prefix })
        const calls = recordScripts(a.redis)
        for (const key of [...nasty, "\n", "\0", "🎈", " ", "x".repeat(1024)]) {
          const token = randomUUID()
          yield* a.once(token, { key })
          const { keys } = calls.at(-1)!
          assert.deepStrictEqual(keys, [...keysOf(target(key), prefix)])
          assert.strictEqual(new Set(keys.map(slotOf)).size, 1, JSON.stringify({ prefix, key, keys }))
          yield* a.store.leave([{ target: target(key), token }])
        }
      }
    }))

  it.live("A hash tag in the caller's key decides the slot", () =>
    Effect.gen(function*() {
      const a = yield* connect()
      const calls = recordScripts(a.redis)
      for (const key of ["{user}:1", "order:{user}", "{user}{x}", "}{user}"]) {
        yield* a.once(randomUUID(), { key: `${key}${randomUUID()}` })
        assert.strictEqual(slotOf(calls.at(-1)!.keys[0]!), slotOf("user"))
      }
    }))

  it("Lua builds no key names, except for pins and for locks of an earlier version", () => {
    const scripts = [
      Lua.run,
      Lua.acquire,
      Lua.refresh,
      Lua.leave,
      Lua.withdraw,
      Lua.lower,
      Lua.raiseFence,
      Lua.revoke,
      Lua.inspect,
      Lua.advance
    ]
    const files = new Set(
      scripts.flatMap(({ locate, lua }) =>
        lua.split("\n").map((_, i) => locate(`@user_script: ${i + 1}`).replace(/:\d+$/, ""))
      )
    )
    assert.isAbove(files.size, scripts.length)
    for (const file of files) {
      const lua = fs.readFileSync(luaFileNamed(file), "utf8")
        .replaceAll(/--.*/g, "")
      assert.notMatch(lua, /(\.(record|order)|KEYS\[[^\]]*\])\s*\.\.|\.\.\s*(\S+\.(record|order)|KEYS)\b/, file)
      assert.notMatch(lua, /\bcall\([^)]*highWaterKey/, `${file}: a refusal of the mark must not stop the script`)
      // R86 (pins): only these functions use keys that the script has not declared, and others reach them by pcall.
      const isPins = file === "pins.lua"
      const unprotected = isPins ? lua.slice(lua.indexOf("function withPins")) : lua
      assert.notMatch(unprotected, /\b(pin|unpin|repin|reviewPin|requireBesidePins)\(|\bcall\([^)]*pinsKey/, file)
      for (const [, command = "", key = ""] of lua.matchAll(/(?:call|try)\("([A-Z]+)"(?:, ([^,)]+))?/g)) {
        if (["TIME", "INFO", "PUBSUB", "PUBLISH"].includes(command)) continue
        if (isPins && ["pinsKey", "key"].includes(key)) continue
        assert.match(
          key,
          /^((lock|keys)\.(record|order)|KEYS\[[^\]]+\]|record|order|note|highWaterKey|version1Key\(keys)$/,
          `${file}: ${command}`
        )
      }
    }
  })

  it.live("A script touches only the keys that it was given, and the high-water mark", () =>
    Effect.gen(function*() {
      const { url } = yield* ownServer
      const process = yield* connectRedis(url)
      const a = new Client(process, "a")
      const b = new Client(yield* connectRedis(url), "a")
      const claims = ["a", "b"].map((key) => ({ ...target(key), permits: 1, limit: 2 }))
      const { inScripts, seen } = yield* Effect.promise(() =>
        watchCommands(
          url,
          Effect.gen(function*() {
            yield* a.store.acquire({ ...a.request("A", false), claims })
            yield* b.lock("B", { limit: 2, permits: 2 })
            yield* b.lock("B2", { limit: 1 })
            yield* a.store.refresh({
              subscribed: false,
              items: claims.map((target) => ({ target, token: "A", ttlMillis: long, livenessMillis: long }))
            })
            yield* a.inspect()
            yield* a.store.leave(claims.map((target) => ({ target, token: "A" })))
            yield* a.revoke((yield* a.inspect()).lastFence)
          })
        )
      )
      let keys: ReadonlyArray<string> = []
      for (const { args, command, source } of seen) {
        // Valkey 8.1 does not escape the quotes in the text of a script, which then looks like several arguments.
        const first = args.findIndex((arg) => arg.startsWith("test:"))
        if (command.startsWith("eval")) keys = [...args.slice(first, first + Number(args[first - 1])), "test:highwater"]
        else if (source === "lua" && !["time", "pubsub", "publish"].includes(command)) assert.include(keys, args[0])
      }
      for (const command of ["hset", "zadd", "publish", "pexpireat"]) assert.property(inScripts, command)
    }))
})

describe("a lock with many holders and waiters", () => {
  it.live("A lock with many holders is read in parts, so that no script is long, and each holder is returned once", () =>
    Effect.gen(function*() {
      const { url } = yield* ownServer
      const process = yield* connectRedis(url)
      const a = new Client(process, "a")
      const count = 230
      const terms = { limit: count, ttl: 60_000 }
      // Many of them end in the same millisecond.
      const tokens = (name: string) => Array.from({ length: count }, (_, i) => `${name}${i}`)
      yield* Effect.forEach(tokens("H"), (token) => a.once(token, terms), { concurrency: "unbounded" })
      yield* Effect.forEach(tokens("W"), (token) => a.lock(token, terms), { concurrency: "unbounded" })
      const { issued, seen, value } = yield* Effect.promise(() => watchCommands(url, a.inspect()))
      const { holders, used, waiting } = value
      assert.isAtLeast((issued["evalsha"] ?? 0) + (issued["eval"] ?? 0), 2 * count / 50)
      for (const { args, command, source } of seen) {
        if (source === "lua" && command === "hmget") assert.isAtMost(args.length, 51)
      }
      assert.deepStrictEqual([new Set(holders.map(({ fence }) => fence)).size, holders.length], [count, count])
      assert.deepStrictEqual([used, waiting], [count, count])
    }))
})
