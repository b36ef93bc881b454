/** As test/store/halfDone.test.ts, for flights: scripts that stop at any of their calls, and keys that Redis evicts. */
import { assert, beforeEach, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import * as Flights from "../../../src/internal/redis/lua/generated.js"
import { enoughAfter } from "../../support/enough.js"
import * as FastCheck from "../../support/fastCheck.js"
import { needsRedis7, redisUrl } from "../../support/needs.js"
import { openClient } from "../backends.js"
import { expiryOf, millis, pairs, refusedAt, Stage, token, verb } from "../stopping.js"

const id = `half-done-flights-${randomUUID()}`
const world = { clock: `${id}:clock`, ears: `${id}:ears`, log: `${id}:log` }

const step = FastCheck.oneof(
  {
    weight: 8,
    arbitrary: FastCheck.record({
      verb: verb("join"),
      ttl: millis,
      keep: FastCheck.constantFrom(0, 0, 1_000),
      replaces: FastCheck.option(token),
      refusedAt: refusedAt(40)
    })
  },
  {
    weight: 6,
    arbitrary: FastCheck.record({ verb: verb("refresh"), token, ttl: millis, refusedAt: refusedAt(40) })
  },
  {
    weight: 4,
    arbitrary: FastCheck.record({
      verb: verb("finish"),
      token,
      retention: millis,
      age: FastCheck.constantFrom(0, 0, 1_500, 2_000),
      keep: FastCheck.constantFrom(0, 0, 1_000),
      refusedAt: refusedAt(40)
    })
  },
  { weight: 1, arbitrary: FastCheck.record({ verb: verb("refuse"), token, refusedAt: refusedAt(40) }) },
  { weight: 2, arbitrary: FastCheck.record({ verb: verb("cancel"), retention: millis, refusedAt: refusedAt(40) }) },
  { weight: 3, arbitrary: FastCheck.record({ verb: verb("confirm"), token, refusedAt: refusedAt(12) }) },
  { weight: 3, arbitrary: FastCheck.record({ verb: verb("leave"), token, refusedAt: refusedAt(40) }) },
  {
    weight: 2,
    arbitrary: FastCheck.record({ verb: verb("elapse"), millis: FastCheck.constantFrom(1, 49, 50, 1_000) })
  },
  { weight: 1, arbitrary: FastCheck.record({ verb: verb("evict"), key: FastCheck.nat(3) }) }
)

type Answer = Flights.Leads | {
  readonly _tag: "Follows" | "Outcome" | "Stored" | "Cached" | "Gone" | "Late" | "Failed"
}

type Step = typeof step extends FastCheck.Arbitrary<infer A> ? A : never
type Asking = Exclude<Step, { readonly verb: "elapse" | "evict" }>

class Walk extends Stage {
  made = 0
  /** The end of the lease of each token, by its last answer. */
  readonly leads = new Map<string, number>()
  /** The tokens whose job has ended or was abandoned. No process relies on them any more. */
  readonly over = new Set<string>()

  constructor(client: Redis, readonly flight: Flights.FlightKeys) {
    super(client, world, flight)
  }

  tokenOf(n: number): string {
    return this.made === 0 ? "nobody" : `t${n % this.made}`
  }

  giveUp(token: string): void {
    this.over.add(token)
    this.leads.delete(token)
  }

  onAnswer(token: string, answer: Answer): void {
    if (this.over.has(token)) return
    if (answer._tag === "Leads") {
      this.leads.set(token, Math.max(this.leads.get(token) ?? 0, this.now + answer.remainingMillis))
    } else if (answer._tag !== "Failed") {
      this.leads.delete(token)
    }
  }

  async ask(one: Asking): Promise<void> {
    const { flight } = this
    const notAfter = this.now + 1_000
    switch (one.verb) {
      case "join": {
        const token = `t${this.made++}`
        const replaces = one.replaces === null || this.made === 1 ? "" : `t${one.replaces % (this.made - 1)}`
        this.giveUp(replaces)
        const input = {
          ...{ flight, token, ttlMillis: one.ttl, notAfter, inbox: "ear", replaces, keepMillis: one.keep },
          ...{ acceptsFailure: false, rejects: replaces, metadata: "who" }
        }
        const reply = await this.run(Flights.join, input, one.refusedAt)
        if (reply) this.onAnswer(token, reply[1])
        return
      }
      case "refresh": {
        const token = this.tokenOf(one.token)
        const item = { flight, token, ttlMillis: one.ttl }
        const reply = await this.run(Flights.refreshFlights, { items: [item], metadata: "who" }, one.refusedAt)
        if (reply) this.onAnswer(token, reply[1][0]!)
        return
      }
      case "finish": {
        const token = this.tokenOf(one.token)
        this.giveUp(token)
        await this.run(Flights.finish, {
          ...{ flight, token, notAfter, retentionMillis: one.retention, keepMillis: one.keep, payload: "payload" },
          ...{ staleMillis: one.keep, isFailure: false, endsCache: true, endedAt: this.now - one.age }
        }, one.refusedAt)
        return
      }
      case "cancel": {
        // It ends a lease early, and the leader learns that from a message or its next renewal.
        this.leads.clear()
        const input = { flight, token: randomUUID(), notAfter, retentionMillis: one.retention, payload: "cancelled" }
        await this.run(Flights.cancelFlight, { ...input, inbox: "inbox" }, one.refusedAt)
        return
      }
      case "confirm":
        await this.run(Flights.confirm, { items: [{ flight, token: this.tokenOf(one.token) }] }, one.refusedAt)
        return
      case "refuse":
      case "leave": {
        const token = this.tokenOf(one.token)
        this.giveUp(token)
        const leaving = { flight, token, tombstoneUntil: notAfter, returnsRevalidation: true }
        if (one.verb === "refuse") await this.run(Flights.refuse, { flight, token }, one.refusedAt)
        else await this.run(Flights.leaveFlight, leaving, one.refusedAt)
      }
    }
  }

  async take(one: Step): Promise<void> {
    if (one.verb === "evict") {
      await this.client.del(this.flight[one.key]!)
      // The key that names the leader, which learns of it with its next renewal.
      if (one.key === 0) this.leads.clear()
    } else if (one.verb === "elapse") {
      await this.elapse(one.millis)
    } else {
      await this.ask(one)
    }
    await this.judge()
  }

  async judge(): Promise<void> {
    const [state, followers, marks] = await this.see()
    const entries = pairs(state!)
    for (const key of [followers!, marks!]) {
      for (const [token, score] of pairs(key)) {
        assert.isAtMost(Number(score), expiryOf(key), `${token} lies beyond the expiry of its key`)
        if (entries.has(token)) assert.isAtMost(Number(score), expiryOf(state!), `${token} outlives its entry`)
      }
    }
    const ends = Number(entries.get("#ends") ?? 0)
    assert.isAtMost(ends + Number(entries.get("#ttl") ?? 0), expiryOf(state!), "the leader outlives its record")
    const leading = [...this.leads].filter(([, until]) => until > this.now)
    assert.isAtMost(leading.length, 1, "two lead")
    for (const [token, until] of leading) {
      assert.strictEqual(entries.get("#leader"), token)
      assert.isAtLeast(ends, until, `${token} was told more than there is`)
    }
  }

  /** All tokens leave without a refusal. Then nothing is left. */
  async end(): Promise<void> {
    this.leads.clear()
    for (let n = 0; n < this.made; n++) {
      const leaving = { flight: this.flight, token: `t${n}`, tombstoneUntil: 0, returnsRevalidation: false }
      await this.run(Flights.leaveFlight, leaving, 0)
    }
    await this.ask({ verb: "join", ttl: 1_000, keep: 0, replaces: null, refusedAt: 0 })
    assert.strictEqual(this.leads.size, 1, "who comes next leads")
    await this.judge()
    for (const [, expiresAt] of await this.see()) assert.notStrictEqual(expiresAt, -1, "a key stays for ever")
  }
}

describe("flight scripts that stop half-way, and evicted keys", () => {
  beforeEach((context) => needsRedis7(context, "PEXPIRETIME"))

  it.live(
    "R44: Answers stay true, one process leads, and later joins work, wherever a script stops",
    () =>
      Effect.gen(function*() {
        const client = yield* openClient(redisUrl())
        yield* Effect.promise(() => client.sadd(world.ears, "ear"))
        let refusals = 0
        const isOver = enoughAfter(20_000, () => refusals > 20)
        const walks = FastCheck.property(
          FastCheck.array(step, { minLength: 10, maxLength: 40 }),
          async (steps) => {
            if (isOver()) return
            const key = `${id}:${randomUUID()}`
            const walk = new Walk(client, [`${key}:state`, `${key}:followers`, `${key}:marks`, `${key}:outcomes`])
            for (const one of steps) await walk.take(one)
            await walk.end()
            refusals += walk.refusals
            await client.del(...walk.flight)
          }
        )
        yield* Effect.promise(() => FastCheck.assert(walks, { numRuns: 300 }))
        assert.isAbove(refusals, 20)
        yield* Effect.promise(() => client.del(world.clock, world.ears, world.log))
      }),
    180_000
  )
})
