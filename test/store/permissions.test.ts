/** Redis users that may not do everything (ACL). */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { redis } from "../support/redisServer.js"
import { allKeys } from "../support/redisSpy.js"
import { connectRedis, keysOf } from "./backends.js"
import { Client, granted, held, long, target, together, waiting } from "./clients.js"

/** Redis has another message for commands in scripts, which changed with version 7.2. */
const noPermission = /NOPERM|The user executing the script can't run this command|ACL failure in script/

const key = "key"
const [fenceKey] = keysOf(target(key))

/** `admin` may do everything; `limited` has these rules for its commands, and may subscribe. */
const world = (rules: string, isDeaf = false) =>
  Effect.gen(function*() {
    const { port, url } = yield* redis
    const admin = yield* connectRedis(url)
    const setUser = `ACL SETUSER limited on >pass ~* &* +@all ${rules}`.split(" ") as [string]
    yield* Effect.promise(() => admin.client.call(...setUser))
    const limited = yield* connectRedis(`redis://limited:pass@127.0.0.1:${port}`, {
      pubSubUrl: url,
      silent: true,
      isDeaf
    })
    return {
      admin: new Client(admin, key),
      limited: new Client(limited, key),
      keys: Effect.promise(async () => (await allKeys(url)).filter((name) => name !== "test:highwater")),
      pttl: (name: string) => Effect.promise(() => admin.client.pttl(name))
    }
  })

describe("a Redis user without a permission", () => {
  for (
    const [what, rules] of [
      ["eval", "-eval"],
      ["any script", "-@scripting"],
      ["any command that writes", "-@write"],
      ["these keys", "resetkeys ~other:*"]
    ]
  ) {
    it.live(`A user without ${what} gets the refusal of Redis, and nothing is left behind`, () =>
      Effect.gen(function*() {
        const { admin, keys, limited } = yield* world(rules!, ["-eval", "-@scripting"].includes(rules!))
        for (const acquire of [limited.once("A"), limited.lock("A")]) {
          const error = yield* Effect.flip(acquire)
          assert.strictEqual(error.reason, "Refused")
          assert.match(error.message, noPermission)
          assert.deepStrictEqual(yield* keys, [])
        }
        granted(yield* admin.once("B"))
      }))
  }

  it.live("A user without evalsha gets the refusal of Redis from the second acquire on, and holds nothing", () =>
    Effect.gen(function*() {
      const { admin, keys, limited } = yield* world("-evalsha")
      granted(yield* limited.once("first"))
      yield* limited.leave("first")
      for (const acquire of [limited.once("A"), limited.lock("A")]) {
        const error = yield* Effect.flip(acquire)
        assert.strictEqual(error.reason, "Refused")
        assert.match(error.message, noPermission)
        assert.deepStrictEqual(yield* keys, [fenceKey])
      }
      granted(yield* admin.once("B"))
    }))

  // A script that stops half-way has changed something, so the error must not claim that nothing changed.
  for (const command of ["set", "zadd", "hset", "pexpireat", "hdel", "zrem", "del"]) {
    it.live(`A user without ${command} learns the true outcome, and nothing is left after the leave`, () =>
      Effect.gen(function*() {
        const { admin, keys, limited } = yield* world(`-${command}`)
        const answer = yield* Effect.result(limited.once("A"))
        if (answer._tag === "Failure") assert.match(answer.failure.message, noPermission)
        const left = (yield* keys).filter((name) => name !== fenceKey)
        if (answer._tag === "Failure" && answer.failure.outcome === "NotApplied") assert.deepStrictEqual(left, [])
        yield* admin.leave("A")
        assert.includeMembers([fenceKey], [...yield* keys])
        granted(yield* admin.once("B"))
      }))
  }

  it.live("R8: A user without HSET learns which renewal needs it, and the others of the batch work", () =>
    Effect.gen(function*() {
      const { admin, limited } = yield* world("-hset")
      granted(yield* admin.once("A", { ttl: long / 2 }))
      granted(yield* admin.once("B", { key: "other" }))
      const items = [["A", key], ["B", "other"]].map(([token, key]) => ({
        ...{ target: target(key!), token: token!, livenessMillis: long },
        // A's end moves. B's stays where it is, so nothing is written.
        ttlMillis: token === "A" ? long : long / 2
      }))
      const [a, b] = yield* limited.store.refresh({ items, subscribed: true })
      assert(a?._tag === "Failed")
      assert.match(a.error.message, noPermission)
      held(b!)
      held(yield* admin.refresh("A"))
    }))

  for (
    const [what, rules] of [
      ["publish", "-publish"],
      ["these channels", "resetchannels"]
    ]
  ) {
    it.live(`A user without ${what} still grants to waiters, which learn it with a refresh`, () =>
      Effect.gen(function*() {
        const { admin, limited } = yield* world(rules!, true)
        granted(yield* limited.once("A"))
        waiting(yield* admin.lock("B"))
        waiting(yield* limited.lock("C"))
        yield* limited.leave("A")
        const { fence } = held(yield* admin.refresh("B"))
        assert.deepStrictEqual(yield* admin.events, [])
        assert.strictEqual(yield* limited.revoke(fence), 1)
        held(yield* limited.refresh("C"))
        assert.deepStrictEqual([...yield* admin.events, ...yield* limited.events], [])
      }))

    it.live(`R17: A user without ${what} cannot ask a holder to stop, and learns that`, () =>
      Effect.gen(function*() {
        const { admin, limited } = yield* world(rules!, true)
        const fence = granted(yield* admin.once("A"))
        const error = yield* Effect.flip(limited.revoke(fence, true))
        assert.strictEqual(error.reason, "Refused")
        assert.match(error.message, /NOPERM|The user executing the script|ACL failure in script/)
        held(yield* admin.refresh("A"))
      }))
  }

  it.live("A user without INFO still learns the server's time, and sends no acquire after its leave", () =>
    Effect.gen(function*() {
      const { limited } = yield* world("-info")
      let isWanted = true
      const acquire = limited.store.acquire({ ...limited.request("A", true), isWanted: () => isWanted })
      const leave = Effect.andThen(Effect.sync(() => isWanted = false), limited.leave("A"))
      const [acquired] = yield* together([Effect.result(acquire), leave])
      assert.strictEqual(acquired._tag, "Failure")
      assert.strictEqual((yield* limited.inspect()).used, 0)
      granted(yield* limited.once("B"))
    }))

  it.live("A user who cannot ask for subscribers can still grant and notify in order", () =>
    Effect.gen(function*() {
      const { admin, limited } = yield* world("-pubsub")
      granted(yield* limited.once("A"))
      waiting(yield* admin.lock("B"))
      yield* limited.leave("A")
      const { fence } = held(yield* admin.refresh("B"))
      assert.deepStrictEqual(yield* admin.events, [{ _tag: "Granted", token: "B", fence }])
    }))
})
