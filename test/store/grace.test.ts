/** R42: what the scripts do for `graceAfterRestart`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { slotOf, tagOf } from "../../src/internal/redis/driver/slots.js"
import type { Identity } from "../../src/internal/redis/leases/watch.js"
import { age } from "../../src/internal/redis/lua/generated.js"
import { Redis } from "../support/lua/redis.js"
import { redisUrl } from "../support/needs.js"
import { connectRedis, openClient } from "./backends.js"
import { almost, Client, granted, held, long, refused, target, waiting } from "./clients.js"

/**
 * Processes on one prefix. For `young` the server is in its grace, for `old` another process has watched it for longer,
 * and `plain` has no grace.
 */
const setup = Effect.gen(function*() {
  const url = redisUrl()
  const redis = yield* openClient(url)
  const prefix = randomUUID()
  const connect = (graceMillis?: number, graceFor?: "Emptied") =>
    Effect.map(
      connectRedis(url, { prefix, graceFor, ...graceMillis && { graceMillis } }),
      (one) => new Client(one, "k")
    )
  const young = yield* connect(long)
  const noted = Effect.promise(() => redis.hget(`${prefix}:server`, "age"))
  const [run, former, createdAt] = ((yield* Effect.repeat(noted, { until: (text) => text !== null })) ?? "").split(" ")
  yield* Effect.promise(() => redis.hset(`${prefix}:server`, "age", `${run} ${former} ${createdAt} ${2 * long}`))
  const [plain, old] = [yield* connect(), yield* connect(long)]
  return { young, old, plain, connect, loseNote: Effect.promise(() => redis.del(`${prefix}:server`)) }
})

describe("a server that may have started anew", () => {
  it.live("R42: A server grants nothing new during its grace. It renews and releases known leases, and waiters queue", () =>
    Effect.gen(function*() {
      const { old, plain, young } = yield* setup
      granted(yield* plain.once("A"))
      granted(yield* plain.once("A2", { key: "other" }))
      waiting(yield* plain.lock("B"))
      held(yield* young.refresh("A"))
      yield* young.leave("A")
      const { holder } = waiting(yield* young.refresh("B"))
      // A clock may be a hundredth too fast.
      almost(holder?.endsMillis, 1.01 * long)
      assert.strictEqual(holder?.shutBy, "graceAfterRestart")
      assert.deepInclude(refused(yield* young.once("A3", { key: "free" }))[0].holder, { shutBy: "graceAfterRestart" })
      // R24: unless a majority of servers has it.
      const proven = { ...young.request("P", false, { key: "proven" }), fence: 7, isProven: true }
      assert.strictEqual((yield* young.store.acquire(proven)).answer._tag, "Granted")
      // The later end counts: here that of the lease.
      held(yield* young.refresh("A2", { key: "other", ttl: 2 * long }))
      assert.isUndefined(refused(yield* young.once("B2", { key: "other" }))[0].holder?.shutBy)
      held(yield* old.refresh("B"))
      granted(yield* old.once("A3", { key: "free" }))
    }))

  it.live("R24, R42: A server does not adopt a fence that is older than the end of its grace, because it may have lost a higher one", () =>
    Effect.gen(function*() {
      const { old } = yield* setup
      const propose = (token: string, fence: number) =>
        Effect.map(old.store.acquire({ ...old.request(token, false), fence }), ({ answer }) => granted(answer))
      // The server was watched for `long` after its grace.
      const younger = (Date.now() - long / 2) * 1_000
      assert.strictEqual(yield* propose("A", younger), younger)
      yield* old.leave("A")
      assert.isAbove(yield* propose("B", (Date.now() - 2 * long) * 1_000), younger + 1)
    }))

  it.live("R42, R50: A server lets no process adopt a ticket during its grace, because the server before may have done so", () =>
    Effect.gen(function*() {
      const { old, plain, young } = yield* setup
      granted(yield* plain.once("A"))
      yield* plain.store.leave([{ target: target("k"), token: "A", reserveMillis: long }])
      const adopt = (by: Client) =>
        Effect.map(by.store.acquire({ ...by.request("B", false), adopts: "A" }), ({ answer }) => answer)
      refused(yield* adopt(young))
      granted(yield* adopt(old))
    }))

  it.live("R42: A server of a quorum that has lost its data grants nothing, before any process has noticed", () =>
    Effect.gen(function*() {
      const { connect, loseNote, old } = yield* setup
      const member = yield* connect(long, "Emptied")
      granted(yield* member.once("A", { key: "before" }))
      yield* loseNote
      assert.deepInclude(refused(yield* member.once("B"))[0].holder, { shutBy: "graceAfterRestart" })
      granted(yield* old.once("C"))
    }))

  it("R42: Each server of a cluster has its own note about the grace, in a slot of its own", () => {
    for (const slot of [0, 1, 8_191, 16_383]) assert.strictEqual(slotOf(`dlock:server:{${tagOf(slot)}}`), slot)
  })

  it.live("R42: A semaphore without holders causes no warning about another limit during the grace", () =>
    Effect.gen(function*() {
      const { young } = yield* setup
      const { formerLimits } = yield* young.store.acquire(young.request("A", false, { limit: 3 }))
      assert.deepStrictEqual(formerLimits, [])
    }))
})

const unknown = { run: "", former: "", history: "", node: "", createdAt: "", replacedAt: 0 }

describe("the note about how long a server was watched", () => {
  const make = () => {
    const about = { run: "a", former: "00", history: "1" }
    const info = () =>
      `run_id:${about.run}\r\nuptime_in_seconds:-5\r\nmaster_replid:${about.history}\r\nmaster_replid2:${about.former}\r\n`
    const redis = new Redis({ micros: () => 1e15 + ++micros, info, receivers: () => 0, publish: () => 0 })
    let micros = 0
    /** A process reports how long it has watched the server that an earlier answer named. */
    const ask = (
      watchedMillis: number,
      seen: Identity = unknown,
      losesWithData = false
    ) => {
      const known = { ...seen, watchedMillis, unseenMillis: 0, mayMove: false }
      const input = { keys: ["server"] as const, known, losesWithData, expires: false, isReadOnly: false }
      const reply = redis.call("EVAL", age.lua, "1", ...age.keys(input), ...age.args(input).map(String))
      const decoded = age.decode(reply)
      if (decoded._tag === "Failure") return assert.fail(`unreadable: ${String(reply)}`)
      const [, answer] = decoded.success
      return answer._tag === "Age" ? answer : assert.fail("the note counts as foreign")
    }
    return { about, redis, ask }
  }

  it("The note keeps the longest time that any process has watched the server", () => {
    const { ask } = make()
    const seen = ask(0)
    assert.deepInclude(seen, { run: "a", watchedMillis: 0, replacedAt: 0 })
    assert.strictEqual(ask(500, seen).watchedMillis, 500)
    assert.strictEqual(ask(300, seen).watchedMillis, 500)
    assert.strictEqual(ask(0).watchedMillis, 500)
  })

  it("R42: The note starts anew after a restart, and after a promotion of the same process", () => {
    const { about, ask } = make()
    const first = ask(0)
    assert.strictEqual(ask(500, first).watchedMillis, 500)
    Object.assign(about, { run: "b", history: "2" })
    const second = ask(900, first)
    assert.deepInclude(second, { run: "b", watchedMillis: 0 })
    assert.strictEqual(ask(700, second).watchedMillis, 700)
    Object.assign(about, { former: "ab", history: "3" })
    const third = ask(800, second)
    assert.strictEqual(third.watchedMillis, 0)
    assert.strictEqual(ask(100, third).watchedMillis, 100)
    // Redis forgets its former primary when it has had no replica for an hour.
    Object.assign(about, { former: "00", history: "4" })
    assert.strictEqual(ask(200, third).watchedMillis, 200)
  })

  it("The note can be lost without harm, except in a quorum, where a lost note means lost leases", () => {
    const { ask, redis } = make()
    const seen = ask(0)
    redis.database.clear()
    assert.strictEqual(ask(500, seen).watchedMillis, 500)
    redis.database.clear()
    const emptied = ask(900, seen, true)
    assert.strictEqual(emptied.watchedMillis, 0)
    assert.strictEqual(ask(900, seen, true).watchedMillis, 0)
    assert.strictEqual(ask(100, emptied, true).watchedMillis, 100)
  })
})
