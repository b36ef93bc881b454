/** What is true of the Redis keys of a lock after every step, whatever the steps are. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import * as FastCheck from "../support/fastCheck.js"
import { redisUrl } from "../support/needs.js"
import type { RedisProcess } from "./backends.js"
import { connectRedis, keysOf, send } from "./backends.js"
import { Client, long, target } from "./clients.js"

const token = FastCheck.integer({ min: 0, max: 7 }).map((i) => `token-${i}`)
const millis = FastCheck.constantFrom(1, 5, 20, 1000, long)
const subscribed = FastCheck.boolean()
const permits = FastCheck.integer({ min: 1, max: 3 })
const verb = <Verb extends string>(name: Verb) => FastCheck.constant(name)

const step = FastCheck.oneof(
  {
    weight: 5,
    arbitrary: FastCheck.record({
      verb: verb("acquire"),
      token,
      wait: FastCheck.boolean(),
      permits,
      limit: FastCheck.oneof({ weight: 4, arbitrary: FastCheck.constant(3) }, { weight: 1, arbitrary: permits }),
      ttl: millis,
      liveness: millis,
      subscribed
    })
  },
  {
    weight: 2,
    arbitrary: FastCheck.record({ verb: verb("refresh"), token, ttl: millis, liveness: millis, subscribed })
  },
  { weight: 3, arbitrary: FastCheck.record({ verb: verb("leave"), token }) },
  { weight: 1, arbitrary: FastCheck.record({ verb: verb("bury"), token, millis }) },
  { weight: 1, arbitrary: FastCheck.record({ verb: verb("revoke") }) },
  { weight: 1, arbitrary: FastCheck.record({ verb: verb("sleep") }) }
)

type Step = typeof step extends FastCheck.Arbitrary<infer A> ? A : never

const take = (a: Client, client: Redis, one: Step): Effect.Effect<unknown, unknown> => {
  switch (one.verb) {
    case "acquire":
      return one.wait ? a.lock(one.token, one) : a.once(one.token, one)
    case "refresh":
      return a.refresh(one.token, one)
    case "leave":
      return a.leave(one.token)
    case "revoke":
      return Effect.flatMap(a.inspect(), ({ lastFence }) => a.revoke(lastFence))
    case "sleep":
      return Effect.sleep(6)
    case "bury":
      return Effect.promise(async () => {
        const [seconds, micros] = await client.time()
        const tombstoneUntil = Number(seconds) * 1000 + Math.floor(Number(micros) / 1000) + one.millis
        const items = [{ lock: 0, token: one.token, tombstoneUntil, reserveMillis: 0, wasLost: false }]
        await send(client, Lua.leave, { locks: [keysOf(target(a.key))], inbox: "", items })
      })
  }
}

/** The keys of a lock at one moment. The time is read last, because it moves while a script runs. */
const look = `
local ttls = { redis.call("PTTL", KEYS[1]), redis.call("PTTL", KEYS[2]) }
local record, order = redis.call("HGETALL", KEYS[1]), redis.call("ZRANGE", KEYS[2], 0, -1, "WITHSCORES")
local time = redis.call("TIME")
return { time[1] * 1000 + math.floor(time[2] / 1000), ttls, record, order }`

const pairs = (flat: ReadonlyArray<string>): Array<[string, string]> =>
  flat.flatMap((name, i) => i % 2 === 0 ? [[name, flat[i + 1]!]] : [])

/** A record outlives its entries by at least this much. */
const margin = 10_000
/** The scores at which leases, and tokens that stand aside, begin in the order. */
const [leases, aside] = [4e15, 6e15]

const checkInvariants = async (client: Redis, key: string): Promise<void> => {
  const reply: any = await client.eval(look, 2, ...keysOf(target(key)))
  const [now, [recordTtl, orderTtl], record, order] = reply as [number, [number, number], Array<string>, Array<string>]
  const fields = new Map(pairs(record))
  const state = fields.get("#")
  if (state === undefined) {
    assert.deepStrictEqual([record, order], [[], []])
    return
  }
  const [version, lookAt, others, , till, last, place, first] = state.split(" ")
  const holder = fields.has("#1") ? first : undefined
  assert.strictEqual(version, "2")
  assert.isAtMost(Number(till), now + recordTtl + 1)
  const scores = new Map(pairs(order).map(([token, score]) => [token, Number(score)]))
  // The record says when to look for expired entries in the order.
  if (scores.size > 0) assert.notStrictEqual(lookAt, "0")

  let inOrder = 0
  for (const [token, entry] of fields) {
    // The first holder's earlier entry as a waiter does not count.
    if (token === "#" || token === holder) continue
    const [kind, ends, number, permits] = (token === "#1" ? `h ${entry}` : entry).split(" ")
    assert.isAtLeast(recordTtl, Number(ends) + margin - now)
    const score = scores.get(token)
    scores.delete(token)
    if (token === "#1") {
      assert.isFalse(scores.has(holder!))
    } else if (kind === "h") {
      assert.strictEqual(score, leases + Number(ends))
      inOrder += Number(permits)
    } else if (kind === "w") {
      // A waiter that was passed over stands aside.
      assert.include([Number(number), aside + Number(ends)], score)
      assert.isAtMost(Number(number), Number(place))
    } else {
      assert.strictEqual(kind, "x")
      assert.strictEqual(score, aside + Number(ends))
    }
    if (kind === "h") assert.isAtMost(Number(number), Number(last))
    if (score !== undefined) assert.isAtLeast(orderTtl, Number(ends) - now)
  }
  assert.deepStrictEqual([...scores], [], "somebody in the order has no entry")
  assert.strictEqual(Number(others), inOrder)
}

describe("the keys of a lock on random walks", () => {
  it.live("The entries, places and sums of a lock agree after every step, and no deadline is later than the expiry of its key", () =>
    Effect.gen(function*() {
      const process: RedisProcess = yield* connectRedis(redisUrl())
      const steps = FastCheck.array(step, { minLength: 10, maxLength: 60 })
      const walk = FastCheck.property(steps, async (steps) => {
        const a = new Client(process, randomUUID())
        for (const one of steps) {
          await Effect.runPromise(take(a, process.client, one))
          await checkInvariants(process.client, a.key)
        }
      })
      yield* Effect.promise(() =>
        FastCheck.assert(walk, { numRuns: 100, plugins: [FastCheck.interruptAfterTimeLimit(15_000)] })
      )
    }))
})
