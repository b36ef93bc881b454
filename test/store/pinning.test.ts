/** R86 (pins): how a process decides whether to pin, and how it changes that decision. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import type { Command } from "../support/commandProxy.js"
import { commandProxy, refusal } from "../support/commandProxy.js"
import { Redis } from "../support/lua/redis.js"
import { redisWith } from "../support/redisServer.js"
import { until } from "../support/until.js"
import { connectRedis, keysOf, openClient } from "./backends.js"
import { Client, granted, held, target } from "./clients.js"

const minute = 60_000
const pins = "test:highwater:pins"
const recordOf = (key: string) => keysOf(target(key))[0]

const isCheck = ([, script = ""]: Command): boolean => script === Lua.canPin.sha || script.includes(Lua.canPin.lua)

const setup = (policy: string, rewrite = (command: Command) => command) =>
  Effect.gen(function*() {
    const server = yield* redisWith({ args: ["--maxmemory", "100mb", "--maxmemory-policy", policy] })
    const client = yield* openClient(server.url)
    const admin = (command: string) => {
      const [name = "", ...args] = command.split(" ")
      return Effect.promise(() => client.call(name, ...args))
    }
    yield* admin("ACL SETUSER app on >pass ~* &* +@all")
    const state = { skipped: 0, checks: 0 }
    const { port } = yield* commandProxy(server, (command) => {
      if (isCheck(command)) state.checks++
      return rewrite(command)
    })
    const connect = Effect.gen(function*() {
      const process = yield* connectRedis(`redis://app:pass@127.0.0.1:${port}`)
      // Its reply follows that of the first check.
      yield* process.store.inspect(target("k"))
      return new Client(process, "k")
    }).pipe(TestEdition.byClock(() => performance.now() + state.skipped))
    const isPinned = (key: string) => Effect.map(admin(`PTTL ${recordOf(key)}`), (left) => left === -1)
    /** Only renews, until the process has the answer to its next check. */
    const renewAfterMinute = (a: Client) =>
      Effect.gen(function*() {
        const { checks } = state
        state.skipped += minute
        held(yield* a.refresh("A"))
        yield* until(() => state.checks > checks)
        yield* a.store.inspect(target("k"))
        held(yield* a.refresh("A"))
      })
    /** As if its holder had died long ago. */
    const abandon = (key: string) =>
      Effect.promise(async () => {
        const description = await client.hget(recordOf(key), "#") ?? ""
        await client.hset(recordOf(key), "#", description.replace(/^(2 \d+ \d+ \d+) \d+/, "$1 1000"))
        assert.strictEqual(await client.zadd(pins, "XX", "CH", 1_000, recordOf(key)), 1)
      })
    return { abandon, admin, connect, isPinned, renewAfterMinute, state }
  })

describe("a refusal that passes", () => {
  for (
    const [code, setting, during, after] of [
      ["NOREPLICAS", "min-replicas-to-write", "1", "0"],
      ["OOM", "maxmemory", "1", "100mb"]
    ]
  ) {
    it.live(`G118, R86: A process that connects during ${code} pins afterwards`, () =>
      Effect.gen(function*() {
        const { admin, connect, isPinned } = yield* setup("volatile-lru")
        yield* admin(`CONFIG SET ${setting} ${during}`)
        const a = yield* connect
        yield* admin(`CONFIG SET ${setting} ${after}`)
        granted(yield* a.once("A"))
        assert.isTrue(yield* isPinned("k"))
      }))
  }

  for (const message of ["BUSY Redis is busy running a script", "ERR the proxy has lost its backend"]) {
    it.live(`G118, R86: A process pins although its check fails with "${message}"`, () =>
      Effect.gen(function*() {
        const { connect, isPinned } = yield* setup("volatile-lru", (sent) => isCheck(sent) ? refusal(message) : sent)
        granted(yield* (yield* connect).once("A"))
        assert.isTrue(yield* isPinned("k"))
      }))
  }
})

describe("the script that tries the pins", () => {
  const answerOf = (guard: Redis["guard"], policy: string, info = "") => {
    const redis = new Redis({ micros: () => 1e15, info: () => info, publish: () => 0, receivers: () => 0 })
    redis.guard = guard
    const reply = redis.call("EVAL", Lua.canPin.lua, "1", "probe", policy, "highwater rw mark")
    return Result.getOrThrow(Lua.canPin.decode(reply))[1]
  }

  it("R86: A refusal of all writes decides nothing, whatever its text", () => {
    for (const code of ["MISCONF", "READONLY", "NOREPLICAS", "ERR"]) {
      const { verdict } = answerOf((_, { writes }) => writes ? `${code} not now` : undefined, "volatile-lru")
      assert.strictEqual(verdict, "untried", code)
    }
  })

  it("R86: A refusal of an undeclared key, or of any command that pins need, turns them off", () => {
    const undeclared: Redis["guard"] = (_name, _command, [, key]) => key === "mark:pins" ? "ERR undeclared" : undefined
    assert.strictEqual(answerOf(undeclared, "hidden").verdict, "refused")
    for (const missing of ["ZADD", "ZREM", "ZSCORE", "ZRANGEBYSCORE", "PERSIST", "PTTL"]) {
      const { verdict } = answerOf((name) => name.toUpperCase() === missing ? "ERR unknown" : undefined, "hidden")
      assert.strictEqual(verdict, "refused", missing)
    }
  })

  it("R86: It reads the policy for a process that cannot", () => {
    for (
      const [lines, policy, verdict] of [
        [["maxmemory:9", "maxmemory_policy:volatile-lru"], "volatile-lru", "allowed"],
        [["maxmemory:0", "maxmemory_policy:volatile-lru"], "noeviction", "untried"],
        [["maxmemory_policy:volatile-lru"], "volatile-lru", "allowed"],
        [["maxmemory_policy:allkeys-lru"], "allkeys-lru", "untried"],
        [["maxmemory_policy:noeviction"], "noeviction", "untried"],
        [["maxmemory:9"], "hidden", "allowed"]
      ] as const
    ) assert.include(answerOf(() => undefined, "", ["# Memory", ...lines, ""].join("\r\n")), { policy, verdict })
    const withoutInfo = answerOf((name) => name.toUpperCase() === "INFO" ? "ERR not in scripts" : undefined, "")
    assert.include(withoutInfo, { policy: "hidden", verdict: "allowed" })
  })
})

describe("a server that hides a part of INFO", () => {
  const hiding = (fields: ReadonlyArray<string>) => (command: Command): Command =>
    command[0]?.toLowerCase() === "info"
      ? ["EVAL", `return (redis.call("INFO")${fields.map((field) => `:gsub("${field}:%S*", "")`).join("")})`, "0"]
      : command

  for (
    const [policy, fields, pinsThere] of [
      ["volatile-lru", ["maxmemory", "maxmemory_policy"], true],
      ["volatile-lru", ["maxmemory_policy"], true],
      ["volatile-lru", ["maxmemory"], true],
      ["noeviction", ["maxmemory"], false],
      // It may be a sharding proxy.
      ["volatile-lru", ["maxmemory", "maxmemory_policy", "run_id"], false]
    ] as const
  ) {
    it.live(`G118, R86: Under ${policy} without ${fields.join(", ")}, locks are ${pinsThere ? "" : "not "}pinned`, () =>
      Effect.gen(function*() {
        const { connect, isPinned } = yield* setup(policy, hiding(fields))
        granted(yield* (yield* connect).once("A"))
        assert.strictEqual(yield* isPinned("k"), pinsThere)
      }))
  }
})

describe("a change while the process runs", () => {
  const changes = [
    ["policy", "volatile-lru", "CONFIG SET maxmemory-policy noeviction", "CONFIG SET maxmemory-policy volatile-lru"],
    ["limit", "volatile-lru", "CONFIG SET maxmemory 0", "CONFIG SET maxmemory 100mb"],
    ["ACL", "volatile-lru", "ACL SETUSER app -pttl", "ACL SETUSER app +pttl"],
    ["ACL under volatile-ttl", "volatile-ttl", "ACL SETUSER app -persist", "ACL SETUSER app +persist"]
  ] as const

  for (const [what, policy, turnOff, turnOn] of changes) {
    it.live(`G118, R86: A holder that only renews follows the ${what} within a minute, in both directions`, () =>
      Effect.gen(function*() {
        const { admin, connect, isPinned, renewAfterMinute } = yield* setup(policy)
        yield* admin(turnOff)
        const a = yield* connect
        granted(yield* a.once("A"))
        assert.isFalse(yield* isPinned("k"))
        for (const [change, expected] of [[turnOn, true], [turnOff, false]] as const) {
          yield* admin(change)
          yield* renewAfterMinute(a)
          assert.strictEqual(yield* isPinned("k"), expected, change)
        }
      }))

    it.live(`R21, R86: When the ${what} has turned pins off, those that remain are still removed`, () =>
      Effect.gen(function*() {
        const { abandon, admin, connect, renewAfterMinute } = yield* setup(policy)
        const a = yield* connect
        for (const key of ["released", "k", "dead"]) granted(yield* a.once("A", { key }))
        yield* admin(turnOff)
        yield* renewAfterMinute(a)
        yield* a.store.leave([{ target: target("released"), token: "A" }])
        assert.isAbove(Number(yield* admin(`PTTL ${recordOf("released")}`)), 0)
        yield* abandon("dead")
        held(yield* a.refresh("A"))
        yield* a.leave("A")
        assert.strictEqual(yield* admin(`EXISTS ${recordOf("dead")} ${pins}`), 0)
      }))
  }

  it.live("R21, R86: A process that has never pinned removes the pins that others have left", () =>
    Effect.gen(function*() {
      const { abandon, admin, connect, renewAfterMinute } = yield* setup("volatile-lru")
      granted(yield* (yield* connect).once("A", { key: "dead" }))
      yield* abandon("dead")
      yield* admin("CONFIG SET maxmemory-policy noeviction")
      const a = yield* connect
      granted(yield* a.once("A"))
      yield* renewAfterMinute(a)
      assert.strictEqual(yield* admin(`EXISTS ${recordOf("dead")} ${pins}`), 0)
    }))

  it.live("R21, R86: A process that only sweeps removes the outdated pin of a lock that is still held", () =>
    Effect.gen(function*() {
      const { admin, connect, renewAfterMinute } = yield* setup("volatile-lru")
      const a = yield* connect
      for (const key of ["k", "held"]) granted(yield* a.once("A", { key }))
      yield* admin("CONFIG SET maxmemory-policy noeviction")
      yield* renewAfterMinute(a)
      yield* admin(`ZADD ${pins} 1000 ${recordOf("held")}`)
      held(yield* a.refresh("A"))
      // Such pins would stay first in the set, and use up every sweep.
      assert.isNull(yield* admin(`ZSCORE ${pins} ${recordOf("held")}`))
      assert.isAbove(Number(yield* admin(`PTTL ${recordOf("held")}`)), 0)
    }))

  it.live("G118, R86: A new connection tries the pins again, without waiting for the minute", () =>
    Effect.gen(function*() {
      const { admin, connect, isPinned } = yield* setup("volatile-lru")
      yield* admin("ACL SETUSER app -persist")
      const a = yield* connect
      yield* admin("ACL SETUSER app +persist")
      yield* admin("CLIENT KILL USER app")
      // The first reply can precede that of a check, but the second cannot.
      for (const key of ["first", "k"]) granted(yield* a.once("A", { key }))
      assert.isTrue(yield* isPinned("k"))
    }))

  it.live("R86: A process checks once a minute, however many calls it makes", () =>
    Effect.gen(function*() {
      const { connect, renewAfterMinute, state } = yield* setup("volatile-lru")
      const a = yield* connect
      granted(yield* a.once("A"))
      yield* renewAfterMinute(a)
      state.skipped += minute / 2
      for (const key of "abcde") granted(yield* a.once("A", { key }))
      assert.strictEqual(state.checks, 2)
    }))
})
