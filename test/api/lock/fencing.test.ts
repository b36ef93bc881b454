import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { Fencing } from "../../../src/index.js"
import { openClient } from "../../store/backends.js"
import { clientOf } from "../../support/faults.js"
import { redisUrl } from "../../support/needs.js"

describe("a write that compares fencing tokens", () => {
  const setup = Effect.gen(function*() {
    const client = yield* openClient(redisUrl())
    return { client, key: randomUUID(), first: { key: "k", fencingToken: 7 }, second: { key: "k", fencingToken: 8 } }
  })

  it.live("A write of a paused process is refused after a later holder has written", () =>
    Effect.gen(function*() {
      const { client, first, key, second } = yield* setup
      assert.strictEqual(yield* Fencing.write(client, first, key, "SET", "one"), "OK")
      assert.strictEqual(yield* Fencing.write(client, first, key, "APPEND", " and more"), 12)
      assert.strictEqual(yield* Fencing.write(client, second, key, "SET", Buffer.from("two")), "OK")
      const lost = yield* Effect.flip(Fencing.write(client, first, key, "SET", "late"))
      assert.deepInclude(lost, { _tag: "LockLostError", reason: "Superseded", fencingToken: 7 })
      assert.strictEqual(yield* Effect.promise(() => client.get(key)), "two")
    }))

  it.live("G113: A refused write blames the later holder, and not Redis's data", () =>
    Effect.gen(function*() {
      const { client, first, key } = yield* setup
      yield* Fencing.write(client, { key: first.key, fencingToken: first.fencingToken + 1 }, key, "SET", "two")
      const { message } = yield* Effect.flip(Fencing.write(client, first, key, "SET", "one"))
      assert.include(message, "A later holder has written")
      assert.notInclude(message, "restart")
    }))

  it.live("Redis remembers the highest token for a day", () =>
    Effect.gen(function*() {
      const { client, first, key } = yield* setup
      yield* Fencing.write(client, first, key, "SET", "one")
      assert.closeTo(yield* Effect.promise(() => client.ttl(`{${key}}:fence`)), 86_400, 120)
    }))

  it.live("A write that Redis refuses fails with the reason of Redis", () =>
    Effect.gen(function*() {
      const { client, first, key } = yield* setup
      yield* Fencing.write(client, first, key, "SET", "text")
      const error = yield* Effect.flip(Fencing.write(client, first, key, "LPUSH", "one"))
      assert.deepInclude(error, { _tag: "BackendError", reason: "Refused" })
    }))

  it.live("A client with `stringNumbers` is told whether its write was applied", () =>
    Effect.gen(function*() {
      const { first, key, second } = yield* setup
      const client = yield* clientOf(redisUrl(), { stringNumbers: true })
      assert.strictEqual(yield* Fencing.write(client, second, key, "INCR"), "1")
      assert.deepInclude(yield* Effect.flip(Fencing.write(client, first, key, "INCR")), { reason: "Superseded" })
    }))

  it.live("A write that lands in an open transaction has an unknown outcome", () =>
    Effect.gen(function*() {
      const { client, first, key } = yield* setup
      yield* Effect.promise(() => client.multi({ pipeline: false }))
      const error = yield* Effect.flip(Fencing.write(client, first, key, "INCR"))
      assert.deepInclude(error, { _tag: "BackendError", outcome: "Unknown" })
    }))

  it.live("A key that Redis quotes in its error does not change the reason or the outcome", () =>
    Effect.gen(function*() {
      const { client, first, key } = yield* setup
      const failureFor = (text: string) =>
        Effect.map(
          Effect.flip(Fencing.write(client, first, `${key} ${text}`, "XCLAIM", "group", "consumer", 0, "1-1")),
          (error) => error._tag === "BackendError" ? [error.reason, error.outcome] : assert.fail(error.message)
        )
      const plain = yield* failureFor("plain")
      for (const text of ["subscription", "Script killed by user", "with args beginning with:", "CROSSSLOT x"]) {
        assert.deepStrictEqual(yield* failureFor(text), plain, text)
      }
    }))

  it.live("A command with 100,000 values runs as a single command", () =>
    Effect.gen(function*() {
      const { client, first, key } = yield* setup
      for (const count of [1, 2, 199, 200, 201, 7_999, 8_000, 100_000]) {
        const values = Array.from({ length: count }, (_, i) => i)
        assert.strictEqual(yield* Fencing.write(client, first, key, "RPUSH", ...values), count)
        const stored = yield* Effect.promise(() => client.lrange(key, 0, -1))
        assert.deepStrictEqual(stored, values.map(String))
        yield* Effect.promise(() => client.del(key))
      }
      const fields = Array.from({ length: 8_000 }, (_, i) => [`field ${i}`, i]).flat()
      const id = yield* Fencing.write(client, first, key, "XADD", "*", ...fields)
      assert.deepStrictEqual(yield* Effect.promise(() => client.xrange(key, "-", "+")), [[id, fields.map(String)]])
    }))

  it.live("A command that Redis refuses leaves the fence unchanged", () =>
    Effect.gen(function*() {
      const { client, first, key, second } = yield* setup
      const fence = `{${key}}:fence`
      yield* Effect.promise(() => client.set(key, "text"))
      yield* Effect.flip(Fencing.write(client, first, key, "LPUSH", "one"))
      assert.strictEqual(yield* Effect.promise(() => client.exists(fence)), 0)

      yield* Fencing.write(client, first, key, "SET", "one")
      yield* Effect.promise(() => client.expire(fence, 100))
      yield* Effect.flip(Fencing.write(client, second, key, "LPUSH", "two"))
      assert.strictEqual(yield* Effect.promise(() => client.get(fence)), "7")
      assert.isAtMost(yield* Effect.promise(() => client.ttl(fence)), 100)
      assert.strictEqual(yield* Fencing.write(client, first, key, "SET", "three"), "OK")
    }))

  it.live("A command does not run if its user cannot store the fence", () =>
    Effect.gen(function*() {
      const { client, first, key } = yield* setup
      yield* Effect.promise(() => client.set(`{${key}}:fence`, 1))
      const user = `user-${randomUUID()}`
      const rules = ["on", "nopass", "allkeys", "+eval", "+get", "+rpush", "+info"]
      yield* Effect.acquireRelease(
        Effect.promise(() => client.acl("SETUSER", user, ...rules)),
        () => Effect.promise(() => client.acl("DELUSER", user))
      )
      const limited = yield* openClient(redisUrl().replace("//", `//${user}:any@`))
      const error = yield* Effect.flip(Fencing.write(limited, first, key, "RPUSH", "one"))
      assert.deepInclude(error, { _tag: "BackendError", reason: "Refused" })
      assert.strictEqual(yield* Effect.promise(() => client.exists(key)), 0)
    }))

  it.live("The fence is shared with processes of the first release, also for keys with braces", () =>
    Effect.gen(function*() {
      const { client, first, second } = yield* setup
      for (const key of [randomUUID(), `{${randomUUID()}}:report`, `a}b${randomUUID()}`, `a{}b${randomUUID()}`]) {
        const write = (token: number) =>
          Effect.promise(() => client.eval(firstRelease, 2, key, firstFenceKeyOf(key), token, "SET", "old"))
        yield* Fencing.write(client, second, key, "SET", "new")
        assert.deepStrictEqual(yield* write(first.fencingToken), [0])
        assert.deepStrictEqual(yield* write(9), [1, "OK"])
        assert.deepInclude(yield* Effect.flip(Fencing.write(client, second, key, "SET", "late")), {
          reason: "Superseded"
        })
      }
    }))
})

/** What a process of the first release sends. */
const firstRelease = `
local last = tonumber(redis.call("GET", KEYS[2]) or 0)
if last > tonumber(ARGV[1]) then return { 0 } end
redis.call("SET", KEYS[2], ARGV[1], "EX", 86400)
return { 1, redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3)) }
`

const firstFenceKeyOf = (key: string): string => /\{[^}]+\}/.test(key) ? `${key}:fence` : `{${key}}:fence`
