/**
 * Scripts that stop half-way, at any of their calls, as when a permission is removed; and keys that Redis evicts one by
 * one. A judge checks that the keys justify every answer, and that no lock has too many holders (R44, R46).
 */
import { assert, beforeEach, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import { enoughAfter } from "../support/enough.js"
import * as FastCheck from "../support/fastCheck.js"
import { plainRelease } from "../support/leaving.js"
import { needsRedis7, redisUrl } from "../support/needs.js"
import { openClient } from "./backends.js"
import type { Look } from "./stopping.js"
import { expiryOf, millis, pairs, refusedAt, Stage, token, verb } from "./stopping.js"

const id = `half-done-${randomUUID()}`
const world = { clock: `${id}:clock`, ears: `${id}:ears`, log: `${id}:log` }

const step = FastCheck.oneof(
  {
    weight: 8,
    arbitrary: FastCheck.record({
      verb: verb("acquire"),
      wait: FastCheck.boolean(),
      permits: FastCheck.integer({ min: 1, max: 3 }),
      ttl: millis,
      liveness: millis,
      subscribed: FastCheck.boolean(),
      refusedAt: refusedAt(30)
    })
  },
  {
    weight: 4,
    arbitrary: FastCheck.record({ verb: verb("adopt"), token, ttl: millis, refusedAt: refusedAt(20) })
  },
  {
    weight: 6,
    arbitrary: FastCheck.record({
      verb: verb("refresh"),
      tokens: FastCheck.array(token, { minLength: 1, maxLength: 3 }),
      ttl: millis,
      subscribed: FastCheck.boolean(),
      refusedAt: refusedAt(30)
    })
  },
  {
    weight: 5,
    arbitrary: FastCheck.record({
      verb: verb("leave"),
      token,
      time: FastCheck.constantFrom(0, 0, 0, 500, -500),
      refusedAt: refusedAt(30)
    })
  },
  { weight: 1, arbitrary: FastCheck.record({ verb: verb("lower"), token, refusedAt: refusedAt(30) }) },
  {
    weight: 1,
    arbitrary: FastCheck.record({ verb: verb("revoke"), asks: FastCheck.boolean(), refusedAt: refusedAt(30) })
  },
  {
    weight: 2,
    arbitrary: FastCheck.record({ verb: verb("elapse"), millis: FastCheck.constantFrom(1, 49, 50, 1_000) })
  },
  { weight: 1, arbitrary: FastCheck.record({ verb: verb("evict"), key: FastCheck.nat(1) }) }
)

type Step = typeof step extends FastCheck.Arbitrary<infer A> ? A : never
type Asking = Exclude<Step, { readonly verb: "elapse" | "evict" }>

/** The scores at which leases, and tokens that stand aside, begin in the order. */
const leases = 4e15
const aside = 6e15

const firstHolder = (record: Look): string => {
  const fields = pairs(record)
  return fields.has("#1") ? fields.get("#")!.split(" ")[7]! : ""
}

/** What the process of a token believes. */
interface Belief {
  permits: number
  /** The end of its lease, by the last answer. */
  heldUntil: number
  /** The end of its liveness as a waiter, by the last answer. */
  waitsUntil: number
  /** The server does not know it any more, and says so at the next renewal. */
  excused: boolean
}

const nothing: Belief = { permits: 0, heldUntil: 0, waitsUntil: 0, excused: false }

class Walk extends Stage {
  made = 0
  isEvicted = false
  readonly beliefs = new Map<string, Belief>()

  constructor(client: Redis, readonly lock: Lua.LockKeys, readonly limit: number) {
    super(client, world, lock)
  }

  /** Picks one of the tokens that were created earlier. */
  tokenOf(n: number): string {
    return this.made === 0 ? "nobody" : `t${n % this.made}`
  }

  override onTold(message: string): void {
    for (const [what, token] of JSON.parse(message).events) this.onMessage(what, token)
  }

  onMessage(what: string, token: string): void {
    const belief = this.beliefs.get(token)
    if (belief === undefined) return
    if (what === "granted") belief.heldUntil = belief.waitsUntil
    if (what !== "asked" && what !== "granted") this.beliefs.delete(token)
  }

  onAnswer(token: string, answer: Lua.Held | Lua.Waiting | Lua.Gone): void {
    const belief = this.beliefs.get(token)
    if (belief === undefined) return
    if (answer._tag === "Gone") {
      this.beliefs.delete(token)
      return
    }
    const until = this.now + answer.remainingMillis
    if (answer._tag === "Held") belief.heldUntil = Math.max(belief.heldUntil, until)
    else belief.waitsUntil = Math.max(belief.waitsUntil, until)
  }

  async ask(one: Asking): Promise<void> {
    const { limit, lock } = this
    switch (one.verb) {
      case "acquire": {
        const token = `t${this.made++}`
        const permits = Math.min(one.permits, limit)
        const reply = await this.run(Lua.acquire, {
          ...{ token, claims: [{ keys: lock, permits, limit }], ttlMillis: one.ttl, livenessMillis: one.liveness },
          ...{
            notAfter: this.now + 1_000,
            wait: one.wait,
            subscribed: one.subscribed,
            delayMillis: 0,
            inbox: "ear",
            metadata: "m",
            fence: 0,
            isProven: false
          }
        }, one.refusedAt)
        const answer = reply?.[1]._tag === "Noted" ? reply[1].answer : reply?.[1]
        if (answer?._tag === "Granted") {
          this.beliefs.set(token, { ...nothing, permits, heldUntil: this.now + answer.remainingMillis })
        } else if (answer?._tag === "Waiting") {
          this.beliefs.set(token, { ...nothing, permits, waitsUntil: this.now + answer.remainingMillis })
        }
        return
      }
      case "adopt": {
        const [reservation, token] = [this.tokenOf(one.token), `t${this.made++}`]
        const reply = await this.run(Lua.takeOver, {
          ...{ keys: lock, reservation, token, ttlMillis: one.ttl, notAfter: this.now + 1_000 },
          ...{ subscribed: true, delayMillis: 0, inbox: "ear", metadata: "m" }
        }, one.refusedAt)
        if (reply?.[1]._tag === "Granted") {
          this.beliefs.set(token, { ...nothing, permits: 1, heldUntil: this.now + reply[1].remainingMillis })
        }
        return
      }
      case "refresh": {
        const tokens = Array.from(new Set(one.tokens.map((n) => this.tokenOf(n))))
        const items = tokens.map((token) => ({ lock: 0, token, ttlMillis: one.ttl, livenessMillis: one.ttl }))
        const input = { locks: [lock], subscribed: one.subscribed, items }
        const reply = await this.run(Lua.refresh, input, one.refusedAt)
        if (reply) assert.isAtLeast(reply[1].length, tokens.length, "an answer for each token")
        reply?.[1].forEach((answer, i) => {
          if (answer._tag !== "Unsettled" && answer._tag !== "Failed") this.onAnswer(tokens[i]!, answer)
        })
        return
      }
      case "leave": {
        const token = this.tokenOf(one.token)
        this.beliefs.delete(token)
        const terms = one.time > 0 ? { tombstoneUntil: this.now + one.time } : { reserveMillis: Math.abs(one.time) }
        await this.run(
          Lua.leave,
          { locks: [lock], inbox: "", items: [{ lock: 0, token, ...plainRelease, ...terms }] },
          one.refusedAt
        )
        return
      }
      case "lower": {
        const token = this.tokenOf(one.token)
        const reply = await this.run(Lua.lower, { keys: lock, token, permits: 1 }, one.refusedAt)
        const belief = this.beliefs.get(token)
        // A holder that gets no answer may still have lowered its permits.
        if (belief) belief.permits = 1
        if (reply) this.onAnswer(token, reply[1].answer)
        return
      }
      case "revoke": {
        const fence = Number.MAX_SAFE_INTEGER
        await this.run(Lua.revoke, { keys: lock, fence, asks: one.asks, from: 0, after: "" }, one.refusedAt)
        // The release was forced, and its message may not have been sent.
        if (!one.asks) { for (const token of this.beliefs.keys()) this.excuse(token) }
      }
    }
  }

  async evict(key: number): Promise<void> {
    const [record, order] = await this.see()
    await this.client.del(this.lock[key]!)
    this.isEvicted = true
    // The first holder is only in the record. The order has all others with their permits.
    for (const token of key === 0 ? [firstHolder(record!)] : pairs(order!).keys()) this.excuse(token)
  }

  /** A holder learns of it with its next renewal. */
  excuse(token: string): void {
    const belief = this.beliefs.get(token)
    if (belief) belief.excused = true
  }

  async take(one: Step): Promise<void> {
    if (one.verb === "evict") {
      await this.evict(one.key)
    } else if (one.verb === "elapse") {
      await this.elapse(one.millis)
    } else {
      await this.ask(one)
    }
    await this.judge()
  }

  async judge(): Promise<void> {
    const [record, order] = await this.see()
    const fields = pairs(record!)
    /** The time until which each token holds its permits. */
    const holders = new Map<string, number>()
    const [, , , , till = 0] = (fields.get("#") ?? "").split(" ")
    assert.isAtMost(Number(till), expiryOf(record!), "the record counts on more than it has")
    for (const [token, entry] of fields) {
      if (token === "#") continue
      const ends = Number(entry.split(" ")[token === "#1" ? 0 : 1] ?? 0)
      assert.isAtMost(ends, expiryOf(record!), `${token} outlives the record`)
      if (token === "#1") holders.set(firstHolder(record!), ends)
    }
    for (const [token, score] of pairs(order!)) {
      if (Number(score) < leases) continue
      const ends = Number(score) % 1e15
      assert.isAtMost(ends, expiryOf(order!), `${token} outlives the order`)
      if (Number(score) < aside) holders.set(token, ends)
    }
    let used = 0
    for (const [token, { excused, heldUntil, permits }] of this.beliefs) {
      if (excused || heldUntil <= this.now) continue
      used += permits
      assert.isAtLeast(Number(holders.get(token) ?? 0), heldUntil, `${token} was told more than there is`)
    }
    assert.isAtMost(used, this.limit, "more is held than there is")
  }

  /** All tokens leave without a refusal. Then everything is free, and nothing is left. */
  async end(): Promise<void> {
    this.beliefs.clear()
    for (const token of ["nobody", ...Array.from({ length: this.made }, (_, n) => `t${n}`)]) {
      await this.run(Lua.leave, { locks: [this.lock], inbox: "", items: [{ lock: 0, token, ...plainRelease }] }, 0)
    }
    // What was evicted may count until its lease would have ended.
    this.now += this.isEvicted ? 31_000 : 1_000
    await this.ask({
      ...{ verb: "acquire", wait: false, permits: this.limit, ttl: 1_000, liveness: 1_000, subscribed: true },
      refusedAt: 0
    })
    assert.lengthOf(Array.from(this.beliefs), 1, "all that is there can be had")
    await this.judge()
    for (const [, expiresAt] of await this.see()) assert.notStrictEqual(expiresAt, -1, "a key stays for ever")
    await this.ask({ verb: "leave", token: this.made - 1, time: 0, refusedAt: 0 })
    const [record, order] = await this.see()
    // After an eviction of the order, expired entries stay in the record until it expires.
    const left = [...pairs(record!)].filter(([token, entry]) =>
      !token.startsWith("#") && Number(entry.split(" ")[1]) > this.now
    )
    assert.deepStrictEqual([left, [...pairs(order!)], firstHolder(record!)], [[], [], ""], "something is left")
  }
}

describe("lock scripts that stop half-way, and evicted keys", () => {
  beforeEach((context) => needsRedis7(context, "PEXPIRETIME"))

  it.live("R8: A batch answers for a waiter whose lock fails for the next token", () =>
    Effect.gen(function*() {
      const client = yield* openClient(redisUrl())
      const key = `${id}:${randomUUID()}`
      const walk = new Walk(client, [`${key}:fence`, `${key}:order`], 1)
      const asking = { permits: 1, ttl: 1_000, liveness: 1_000, subscribed: true, refusedAt: 0 }
      yield* Effect.promise(async () => {
        await walk.take({ verb: "acquire", wait: false, ...asking })
        await walk.take({ verb: "acquire", wait: true, ...asking })
        for (let refusedAt = 1; refusedAt <= 12; refusedAt++) {
          await walk.take({ verb: "refresh", tokens: [1, 0], ttl: 1_000 + refusedAt, subscribed: true, refusedAt })
        }
        await walk.end()
        await client.del(...walk.lock, world.clock, world.log)
      })
    }))

  it.live("R21: An adoption that stops half-way leaves no key without an expiry", () =>
    Effect.gen(function*() {
      const client = yield* openClient(redisUrl())
      const asking = { permits: 1, ttl: 50, liveness: 50, subscribed: true, refusedAt: 0 }
      for (let refusedAt = 1; refusedAt <= 12; refusedAt++) {
        const key = `${id}:${randomUUID()}`
        const walk = new Walk(client, [`${key}:fence`, `${key}:order`], 1)
        yield* Effect.promise(async () => {
          await walk.take({ verb: "acquire", wait: false, ...asking })
          await walk.take({ verb: "leave", token: 0, time: -500, refusedAt: 0 })
          await walk.take({ verb: "adopt", token: 0, ttl: 50, refusedAt })
          for (const [, expiresAt] of await walk.see()) assert.notStrictEqual(expiresAt, -1, `stopped at ${refusedAt}`)
          await client.del(...walk.lock, world.clock, world.log)
        })
      }
    }))

  it.live(
    "R44, R46: Answers stay true, no lock has too many holders, and all end free, wherever a script stops",
    () =>
      Effect.gen(function*() {
        const client = yield* openClient(redisUrl())
        yield* Effect.promise(() => client.sadd(world.ears, "ear"))
        let refusals = 0
        const isOver = enoughAfter(20_000, () => refusals > 20)
        const walks = FastCheck.property(
          FastCheck.integer({ min: 1, max: 3 }),
          FastCheck.array(step, { minLength: 10, maxLength: 40 }),
          async (limit, steps) => {
            if (isOver()) return
            const key = `${id}:${randomUUID()}`
            const lock: Lua.LockKeys = [`${key}:fence`, `${key}:order`]
            const walk = new Walk(client, lock, limit)
            for (const one of steps) await walk.take(one)
            await walk.end()
            refusals += walk.refusals
            await client.del(...walk.lock)
          }
        )
        yield* Effect.promise(() => FastCheck.assert(walks, { numRuns: 300 }))
        assert.isAbove(refusals, 20)
        yield* Effect.promise(() => client.del(world.clock, world.ears, world.log))
      }),
    180_000
  )
})
