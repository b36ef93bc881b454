/**
 * Plays steady traffic on one key, and checks that what Redis stores levels off. A busy key never expires, so only the
 * scripts can clean it, and each of them does a limited amount of work (R22). The traffic exceeds those limits.
 *
 * The shipped scripts run on the in-memory Redis with a controlled clock, so all figures are exact.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import type { Script } from "../../src/internal/redis/lua/script.js"
import type { Value } from "../support/lua/database.js"
import { isError } from "../support/lua/interpreter.js"
import { Redis } from "../support/lua/redis.js"

type Input<S> = S extends Script<infer In, unknown> ? In : never

/** More than twice `MAX_SWEPT` in flight.lua, `MAX_STEPS` in settle.lua, and the search in confirm.lua. */
const many = 150
/** More than `MAX_SEARCHED` in revoke.lua. */
const hundreds = 300
/** More than `MAX_ARGUMENTS` in finish.lua. */
const crowd = 1_100

const roundMillis = 1_000
/** How many rounds a lease, a tombstone and a retained outcome last. */
const lifeRounds = 3
const lifeMillis = lifeRounds * roundMillis
/** As in the library, copies of a join are refused before the retention ends. */
const timeoutMillis = 2 * roundMillis
/** A token with this ttl is dead in the second half of its round. */
const shortMillis = roundMillis / 4
const hourMillis = 3_600_000

const flight: Lua.FlightKeys = ["f:state", "f:followers", "f:marks", "f:outcomes"]
const lock: Lua.LockKeys = ["l:fence", "l:order"]
const sender = { inbox: "inbox", metadata: "host", subscribed: true }

const times = <A>(count: number, make: () => A): Array<A> => Array.from({ length: count }, make)

const entriesOf = (value: Value): ReadonlyArray<string> =>
  typeof value === "string" ? [value] : value instanceof Map ? Array.from(value, (pair) => pair.join()) : value.members

/** A server, and the requests that processes send to it. */
class Fleet {
  now = 1_800_000_000_000
  private tokens = 0
  private readonly redis = new Redis({ micros: () => 1_000 * this.now, receivers: () => 1, publish: () => 1 })

  /** Checks the answer, because traffic that is refused would level off too. */
  run<In>(script: Script<In, unknown>, input: NoInfer<In>, answer = ""): void {
    const keys = script.keys(input)
    const reply = this.redis.call("EVAL", script.lua, String(keys.length), ...keys, ...script.args(input).map(String))
    const text = JSON.stringify(reply)
    if (isError(reply) || text.includes("Failed") || !text.includes(answer)) assert.fail(`${script.name}: ${text}`)
  }

  /** A number counts as one byte, so that a counter may gain a digit. */
  stored() {
    const { database } = this.redis
    const values = [...database.entries.keys()].flatMap((key) => database.get(key)?.value ?? [])
    const entries = values.flatMap(entriesOf)
    const bytes = entries.reduce((sum, entry) => sum + entry.replace(/\d+/g, "0").length, 0)
    return { keys: values.length, entries: entries.length, bytes, payloads: database.hash(flight[3])?.size ?? 0 }
  }

  token(): string {
    return `T${++this.tokens}`
  }

  join(answer: "Leads" | "Follows", terms: Partial<Input<typeof Lua.join>> = {}): string {
    const token = this.token()
    this.run(Lua.join, {
      ...{ ...sender, flight, token, ttlMillis: lifeMillis, notAfter: this.now + timeoutMillis },
      ...{ replaces: "", keepMillis: 0, acceptsFailure: false, rejects: "", ...terms }
    }, answer)
    return token
  }

  finish(token: string, terms: Partial<Input<typeof Lua.finish>> = {}, answer = "Accepted"): void {
    this.run(Lua.finish, {
      ...{ flight, token, notAfter: this.now + lifeMillis, retentionMillis: lifeMillis, payload: "x".repeat(5_000) },
      ...{ keepMillis: 0, staleMillis: 0, isFailure: false, endsCache: false, endedAt: 0, ...terms }
    }, answer)
  }

  /** Plays a whole flight, and returns its followers. */
  share(count: number, terms?: Partial<Input<typeof Lua.finish>>): ReadonlyArray<string> {
    const leader = this.join("Leads")
    const followers = times(count, () => this.join("Follows"))
    this.now += 1
    this.finish(leader, terms)
    return followers
  }

  confirm(tokens: ReadonlyArray<string>): void {
    this.run(Lua.confirm, { items: tokens.map((token) => ({ flight, token })) })
  }

  leaveFlight(token: string): void {
    this.run(Lua.leaveFlight, { flight, token, tombstoneUntil: this.now + lifeMillis, returnsRevalidation: false })
  }

  acquire(answer: "Granted" | "Waiting", limit: number, terms: Partial<Input<typeof Lua.acquire>> = {}): string {
    const token = this.token()
    this.run(Lua.acquire, {
      ...{ ...sender, claims: [{ keys: lock, permits: 1, limit }], token, notAfter: this.now + lifeMillis, wait: true },
      ...{ ttlMillis: lifeMillis, livenessMillis: lifeMillis, fence: 0, isProven: false, delayMillis: 0, ...terms }
    }, answer)
    return token
  }

  leave(
    answer: "Holder" | "Waiter" | "Absent",
    tokens: ReadonlyArray<string>,
    terms: Partial<Input<typeof Lua.leave>["items"][number]> = {}
  ): void {
    const items = tokens.map((token) => ({
      ...{ lock: 0, token, tombstoneUntil: 0, reserveMillis: 0, wasLost: false },
      ...terms
    }))
    this.run(Lua.leave, { ...sender, locks: [lock], items }, answer)
  }
}

/** Plays rounds until the first entries have expired, and then compares the peaks of two periods. Returns the last. */
const assertLevelsOff = (fleet: Fleet, round: () => void) => {
  const period = () => {
    const samples = times(lifeRounds + 1, () => {
      const endsAt = fleet.now + roundMillis
      round()
      const stored = fleet.stored()
      fleet.now = endsAt
      assert.isAbove(fleet.stored().keys, 0, "keys that expire between rounds would hide a leak")
      return stored
    })
    const peak = (what: keyof typeof samples[number]) => Math.max(...samples.map((sample) => sample[what]))
    return { keys: peak("keys"), entries: peak("entries"), bytes: peak("bytes"), payloads: peak("payloads") }
  }
  period()
  const [earlier, later] = [period(), period()]
  for (const what of ["keys", "entries", "bytes", "payloads"] as const) {
    assert.isAtMost(later[what], earlier[what], what)
  }
  fleet.now += 72 * hourMillis
  assert.strictEqual(fleet.stored().keys, 0, "R21: everything expires")
  return later
}

const cached = { keepMillis: hourMillis }

/** The traffic, the number of payloads that it still needs after a round, and the round. */
const flights: ReadonlyArray<readonly [string, number, (fleet: Fleet) => void]> = [
  ["no followers", 0, (fleet) => times(many, () => fleet.share(0))],
  ["a follower that never confirms", many * lifeRounds, (fleet) => times(many, () => fleet.share(1))],
  ["many followers that never confirm", lifeRounds, (fleet) => fleet.share(many)],
  ["a crowd that never confirms", lifeRounds, (fleet) => fleet.share(crowd)],
  ["a follower that confirms in batches", 0, (fleet) => fleet.confirm(times(many, () => fleet.share(1)).flat())],
  ["many followers that confirm", 0, (fleet) => fleet.confirm(fleet.share(many))],
  ["one of many followers that never confirms", lifeRounds, (fleet) => fleet.confirm(fleet.share(many).slice(1))],
  ["outcomes that must be fetched", lifeRounds, (fleet) => {
    for (const token of fleet.share(2, { payload: "x".repeat(70_000) })) {
      fleet.run(Lua.fetch, { flight, token }, "Outcome")
    }
  }],
  ["cached outcomes without followers", 1, (fleet) => times(many, () => fleet.share(0, cached))],
  ["cached outcomes that are never confirmed", lifeRounds, (fleet) => fleet.share(many, cached)],
  ["cached outcomes that are confirmed, then replaced", 1, (fleet) => fleet.confirm(fleet.share(many, cached))],
  ["cached outcomes that are replaced, then confirmed", 1, (fleet) => {
    fleet.confirm(times(2, () => fleet.share(many, cached)).flat())
  }],
  ["cached outcomes that are confirmed, then forgotten", 0, (fleet) => {
    fleet.confirm(fleet.share(many, cached))
    fleet.run(Lua.forget, { flight, calledAt: 0, ageMillis: 0, notAfter: 0 })
  }],
  ["runs that are forgotten, then confirmed", 0, (fleet) => {
    const leader = fleet.join("Leads")
    const followers = times(many, () => fleet.join("Follows"))
    fleet.run(Lua.forget, { flight, calledAt: 0, ageMillis: 0, notAfter: 0 })
    fleet.finish(leader, cached, "Forgotten")
    fleet.confirm(followers)
  }],
  ["followers that die", 0, (fleet) => {
    const leader = fleet.join("Leads")
    times(many, () => fleet.join("Follows", { ttlMillis: shortMillis }))
    fleet.now += shortMillis
    fleet.finish(leader)
  }],
  ["followers that replace their tokens", lifeRounds, (fleet) => {
    const leader = fleet.join("Leads")
    times(many, () => fleet.join("Follows", { replaces: fleet.join("Follows") }))
    fleet.finish(leader)
  }],
  ["leaders that die", lifeRounds, (fleet) => {
    fleet.join("Leads", { ttlMillis: shortMillis })
    times(many, () => fleet.join("Follows"))
    fleet.now += shortMillis
    fleet.share(0)
  }],
  ["leaders and followers that leave", 0, (fleet) => {
    for (const token of [fleet.join("Leads"), ...times(many, () => fleet.join("Follows"))]) fleet.leaveFlight(token)
  }],
  ["leaves whose joins were lost", 0, (fleet) => times(many, () => fleet.leaveFlight(fleet.token()))]
]

const permits = 10_000

const leases: ReadonlyArray<readonly [string, (fleet: Fleet) => void]> = [
  ["a lock without contention", (fleet) => times(many, () => fleet.leave("Holder", [fleet.acquire("Granted", 1)]))],
  ["a lock with a queue", (fleet) => {
    const tokens = [fleet.acquire("Granted", 1), ...times(many, () => fleet.acquire("Waiting", 1))]
    for (const token of tokens) fleet.leave("Holder", [token])
  }],
  ["permits that are released", (fleet) => fleet.leave("Holder", times(many, () => fleet.acquire("Granted", permits)))],
  ["permits whose holders die", (fleet) => times(many, () => fleet.acquire("Granted", permits))],
  ["permits that are lost, with a delay", (fleet) => {
    const tokens = times(many, () => fleet.acquire("Granted", permits, { delayMillis: lifeMillis }))
    fleet.leave("Holder", tokens, { wasLost: true })
  }],
  ["permits that stay reserved", (fleet) => {
    fleet.leave("Holder", times(many, () => fleet.acquire("Granted", permits)), { reserveMillis: lifeMillis })
  }],
  ["permits that are revoked", (fleet) => {
    times(hundreds, () => fleet.acquire("Granted", permits))
    fleet.run(Lua.revoke, { keys: lock, asks: false, fence: 1_000 * (fleet.now + 1), from: 0, after: "" })
  }]
]

/** Traffic on a lock that stays held. */
const waiters: typeof leases = [
  ["waiters that die", (fleet) => times(many, () => fleet.acquire("Waiting", 1))],
  ["waiters that give up", (fleet) => fleet.leave("Waiter", times(many, () => fleet.acquire("Waiting", 1)))],
  ["waiters that leave tombstones", (fleet) => {
    fleet.leave("Waiter", times(many, () => fleet.acquire("Waiting", 1)), { tombstoneUntil: fleet.now + lifeMillis })
  }],
  ["leaves whose acquires were lost", (fleet) => {
    times(many, () => fleet.leave("Absent", [fleet.token()], { tombstoneUntil: fleet.now + lifeMillis }))
  }]
]

describe("steady traffic", () => {
  for (const [traffic, payloads, round] of flights) {
    it(`R39: A flight levels off, and keeps only the payloads that it needs, with ${traffic}`, () => {
      const fleet = new Fleet()
      assert.strictEqual(assertLevelsOff(fleet, () => round(fleet)).payloads, payloads)
    })
  }

  for (const [traffic, round] of leases) {
    it(`R22: The stored data level off for ${traffic}`, () => {
      const fleet = new Fleet()
      assertLevelsOff(fleet, () => round(fleet))
    })
  }

  for (const [traffic, round] of waiters) {
    it(`R22: A lock that stays held levels off with ${traffic}`, () => {
      const fleet = new Fleet()
      fleet.acquire("Granted", 1, { ttlMillis: hourMillis })
      assertLevelsOff(fleet, () => round(fleet))
    })
  }
})
