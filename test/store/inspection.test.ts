/** Inspecting a semaphore that takes several calls to read, and changes between them. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { inspect } from "../../src/internal/redis/leases/inspection.js"
import type { Sender } from "../../src/internal/redis/sending/sender.js"
import { redisUrl } from "../support/needs.js"
import { connectRedis, keysOf, send } from "./backends.js"
import type { Terms } from "./clients.js"
import { Client, granted, long, target, together } from "./clients.js"

const tokens = (name: string, length: number) => Array.from({ length }, (_, i) => `${name}:${i}`)

const semaphore = (limit: number) =>
  Effect.gen(function*() {
    const process = yield* connectRedis(redisUrl())
    const [a, redis] = [new Client(process, randomUUID()), process.client]
    const keys = keysOf(target(a.key))
    const take = (all: ReadonlyArray<string>, terms?: Terms) =>
      together(all.map((token) => a.lock(token, { limit, ...terms })))
    const renew = (all: ReadonlyArray<string>, ttlMillis: number) =>
      a.store.refresh({
        items: all.map((token) => ({ target: target(a.key), token, ttlMillis, livenessMillis: long })),
        subscribed: true
      })
    /** Moves the end of these entries to 1970. */
    const expire = (all: ReadonlyArray<string>) =>
      Effect.promise(() =>
        Promise.all(all.map(async (token) => {
          const entry = (await redis.hget(keys[0], token))!
          await redis.hset(keys[0], token, entry.replace(/\d+/, "1"))
          if (entry.startsWith("h")) await redis.zadd(keys[1], "4000000000000001", token)
        }))
      )
    /** Runs `between` after each call. */
    const look = (isBrief: boolean, between = (_call: number): Effect.Effect<unknown, unknown> => Effect.void) => {
      let calls = 0
      const sender: Pick<Sender, "send"> = {
        send: (request) =>
          Effect.gen(function*() {
            const [millis, reply] = yield* Effect.promise(() => send(redis, request.script, request.input(0)))
            yield* Effect.orDie(between(++calls))
            return yield* request.read(reply, millis)
          })
      }
      return Effect.map(inspect(sender, keys, isBrief), (seen) => ({ ...seen, calls }))
    }
    return { a, take, renew, expire, look }
  })

it.live("While holders come and go, `used` is that of the start, and all holders that stay are listed", () =>
  Effect.gen(function*() {
    const { a, look, renew, take } = yield* semaphore(500)
    const staying = (yield* take(tokens("stays", 20), { ttl: 2 * long, permits: 3 })).map(granted)
    const leaving = (yield* take(tokens("0", 120))).map(granted)
    const { calls, holders, used } = yield* look(false, (call) =>
      Effect.all([
        a.leave(...tokens(`${call - 1}`, 120)),
        take(tokens(`${call}`, 120), { ttl: long + call }),
        renew(tokens("stays", 20), 2 * long)
      ]))
    const fences = holders.map(({ fence }) => fence)
    assert.deepStrictEqual([used, calls], [180, 4])
    assert.includeMembers(fences, staying)
    assert.includeMembers([...staying, ...leaving], fences)
  }))

it.live("R22: The size at the start bounds the calls, however fast the semaphore grows", () =>
  Effect.gen(function*() {
    const { look, take } = yield* semaphore(100_000)
    yield* take(tokens("0", 60))
    const { calls, holders, used } = yield* look(false, (call) => take(tokens(`${call}`, 510), { ttl: long + call }))
    assert.deepStrictEqual([used, holders.length, calls], [60, 60, 4])
  }))

it.live("No holder is skipped when others leave whose leases end in the same millisecond", () =>
  Effect.gen(function*() {
    const { a, look, renew, take } = yield* semaphore(500)
    const all = tokens("holder", 120).sort()
    const fences = (yield* take(all)).map(granted)
    yield* renew(all, 2 * long)
    const { holders } = yield* look(false, () => a.leave(...all.slice(0, 30)))
    assert.sameMembers(holders.map(({ fence }) => fence), fences)
  }))

it.live("A queue that moves shows its length and its holders at the start", () =>
  Effect.gen(function*() {
    const { a, look, take } = yield* semaphore(5)
    yield* take(tokens("0", 125))
    const { calls, holders, used, waiting } = yield* look(
      false,
      (call) => Effect.all([take(tokens(`${call}`, 125)), a.leave(...tokens(`${call - 1}`, 125))])
    )
    assert.deepStrictEqual([used, holders.length, waiting, calls], [5, 5, 120, 2])
  }))

for (const [live, expired] of [[10, 120], [120, 10], [120, 120]] as const) {
  it.live(`\`used\` counts ${live} live leases, and not ${expired} expired ones that are still stored`, () =>
    Effect.gen(function*() {
      const { expire, look, take } = yield* semaphore(1_000)
      yield* take(tokens("live", live), { permits: 2 })
      yield* take(tokens("expired", expired), { permits: 3 })
      yield* expire(tokens("expired", expired))
      const [full, brief] = [yield* look(false), yield* look(true)]
      assert.deepStrictEqual([full.used, brief.used, full.holders.length], [2 * live, 2 * live, live])
    }))
}

it.live("A brief inspection reads no holders, and the queue only up to a waiter that is alive", () =>
  Effect.gen(function*() {
    const { expire, look, take } = yield* semaphore(120)
    const brief = Effect.suspend(() => Effect.map(look(true), ({ calls, used, waiting }) => [used, waiting > 0, calls]))
    yield* take(tokens("holder", 120))
    yield* take(tokens("waiter", 160))
    assert.deepStrictEqual(yield* brief, [120, true, 1])
    yield* expire(tokens("waiter", 60))
    assert.deepStrictEqual(yield* brief, [120, true, 2])
    assert.strictEqual((yield* look(false)).waiting, 100)
    yield* expire(tokens("waiter", 160))
    assert.deepStrictEqual(yield* brief, [120, false, 4])
  }))
