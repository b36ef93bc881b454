/** When records expire, and what the high-water mark remembers of them: random walks over days, on Redis in memory. */
import { assert, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import type { Script } from "../../src/internal/redis/lua/script.js"
import { previous } from "../simulation/library.js"
import * as Random from "../simulation/random.js"
import { plainRelease } from "../support/leaving.js"
import { isError } from "../support/lua/interpreter.js"
import { Redis } from "../support/lua/redis.js"

const hour = 3_600_000
const locks = ["a", "b"].map((key): Lua.LockKeys => [`${key}:fence`, `${key}:order`])

interface Terms {
  readonly scripts?: ReadonlyArray<Pick<typeof Lua, "acquire" | "leave" | "refresh" | "revoke">>
  /** How the scripts may use the mark. */
  readonly access?: ReadonlyArray<"r" | "rw">
  /** How far the clock may fall behind the latest time that it has shown. */
  readonly backMillis?: number
  readonly refuses?: (command: string, key: string | undefined) => boolean
  readonly stopsHalfway?: boolean
}

class Walk {
  now = 1.7e12
  latest = this.now
  /** How many new records got a fence that the clock alone could not have given. */
  fromMark = 0
  readonly random: Random.Random
  readonly redis = new Redis({ micros: () => 1_000 * this.now, info: () => "", receivers: () => 1, publish: () => 1 })
  readonly tokens: Array<{ readonly lock: number; readonly token: string }> = []
  readonly lastFences = locks.map(() => 0)
  readonly hasFence = locks.map(() => false)

  constructor(readonly seed: number, readonly terms: Terms) {
    this.random = Random.make(seed)
    this.redis.guard = (name, _, [, key]) =>
      terms.refuses?.(name, key) || terms.stopsHalfway && this.random.chance(0.04) ? "NOPERM" : undefined
  }

  run<In, A>(script: Script<In, readonly [number, A]>, input: In): A | undefined {
    const { access = ["rw"], stopsHalfway } = this.terms
    const [keys, args] = [script.keys(input), script.args(input).map(String)]
    if (script.usesHighWater) args.push(`highwater ${this.random.pick(access)} mark`)
    const reply = this.redis.call("EVAL", script.lua, String(keys.length), ...keys, ...args)
    assert.notMatch(JSON.stringify(reply), stopsHalfway ? /attempt/ : /"err"|Failed/, `seed ${this.seed}`)
    this.check()
    return isError(reply) ? undefined : Result.getOrThrow(script.decode(reply))[1]
  }

  /** The second lock has two permits. */
  acquire(lock: number, ttlMillis: number, wait: boolean, script = Lua.acquire) {
    const token = `t${this.now}-${this.tokens.length}`
    this.tokens.push({ lock, token })
    return this.run(script, {
      claims: [{ keys: locks[lock]!, permits: 1, limit: lock + 1 }],
      ...{ token, ttlMillis, livenessMillis: ttlMillis, wait, notAfter: 2e12, delayMillis: 0 },
      ...{ subscribed: true, inbox: "inbox", metadata: "", fence: 0, isProven: false }
    })
  }

  leave(how = {}, script = Lua.leave): void {
    const { lock, token } = this.random.chance(0.7) ? this.tokens.shift()! : this.tokens.pop()!
    this.run(script, { locks: [locks[lock]!], inbox: "inbox", items: [{ lock: 0, token, ...plainRelease, ...how }] })
  }

  elapse(millis: number): void {
    this.now += millis
    this.latest = Math.max(this.latest, this.now)
    this.redis.database.get("mark")
    this.check()
  }

  step(): void {
    const { random, terms: { backMillis = 0, scripts = [Lua] }, tokens } = this
    const { acquire, leave, refresh, revoke } = random.pick(scripts)
    const [lock, ttlMillis] = [random.pick([0, 1]), random.pick([50, 10_000, 10_000, 60_000, hour])]
    this.elapse(random.chance(0.8) ? 1 : random.pick([9_000, 21_000, 31_000, 100_000, 23 * hour]))
    if (random.chance(0.1)) this.elapse(this.latest - this.now - random.pick([0, backMillis / 1_000, backMillis]))
    if (tokens.length === 0 || random.chance(0.35)) {
      this.acquire(lock, ttlMillis, random.chance(0.8), acquire)
    } else if (random.chance(0.6)) {
      this.leave(random.pick([{}, {}, {}, { tombstoneUntil: this.now + 5_000 }, { reserveMillis: 5_000 }]), leave)
    } else if (random.chance(0.9)) {
      const items = tokens.slice(0, 2).map((one) => ({ ...one, ttlMillis, livenessMillis: ttlMillis }))
      this.run(refresh, { locks, subscribed: true, items })
    } else {
      this.run(revoke, { keys: locks[lock]!, fence: Number.MAX_SAFE_INTEGER, asks: false, from: 0, after: "" })
    }
  }

  /** No entry outlasts `till`, which outlasts neither key, and the last fence never falls. */
  check(): void {
    const place = `seed ${this.seed}`
    locks.forEach((keys, i) => {
      const [record, order] = keys.map((key) => this.redis.database.get(key))
      const fields = record?.value instanceof Map ? record.value : new Map<string, string>()
      const [, , , , till = 0, last = 0] = (fields.get("#") ?? "").split(" ").map(Number)
      assert.isAtMost(till, Math.min(record?.expiresAt ?? Infinity, order?.expiresAt ?? Infinity), place)
      if (last > 0 && !this.terms.stopsHalfway) {
        assert.isAtLeast(last, this.lastFences[i]! + (this.hasFence[i] ? 0 : 1), place)
        assert.isAtLeast(till, last / 1_000, place)
        if (!this.hasFence[i] && 1_000 * this.now <= this.lastFences[i]!) this.fromMark++
        this.lastFences[i] = last
        for (const [field, entry] of fields) {
          // The first holder's earlier entry as a waiter does not count.
          const ends = field === "#" || fields.get("#")?.endsWith(` ${field}`)
            ? 0
            : Number(entry.split(" ")[field === "#1" ? 0 : 1])
          assert.isAtMost(ends, till, place)
        }
      }
      this.hasFence[i] = last > 0
    })
  }

  get keys(): ReadonlyArray<string> {
    const { database } = this.redis
    return [...database.entries.keys()].filter((key) => database.get(key) !== undefined)
  }
}

const walks = (terms: Terms): ReadonlyArray<Walk> =>
  Array.from({ length: 60 }, (_, seed) => {
    const walk = new Walk(seed, terms)
    for (let step = 0; step < 80; step++) walk.step()
    return walk
  })

const fromMark = (all: ReadonlyArray<Walk>): number => all.reduce((sum, walk) => sum + walk.fromMark, 0)

it("G3, G82, R65: Fences grow when the clock steps back by up to a day, past records that have expired", () => {
  assert.isAbove(fromMark(walks({ backMillis: 24 * hour })), 10)
})

it("R65: A connection that may not raise the mark still continues after it", () => {
  assert.isAbove(fromMark(walks({ backMillis: 24 * hour, access: ["rw", "rw", "r"] })), 5)
})

it.each(["HGET", "EXISTS", "HSET", "PEXPIREAT"])("R65: Without %s on the mark, calls work and fences grow", (name) => {
  const all = walks({ backMillis: 23 * hour, refuses: (command, key) => command === name && key === "mark" })
  for (const { keys } of all) assert.notInclude(keys, "mark")
})

it("R21, R65: Beside the scripts of the previous release, no held lock expires, and fences grow through a step of 10 seconds", () => {
  walks({ backMillis: 10_000, scripts: [Lua, Lua, previous.Lua] })
})

it("R21, R44: Wherever a script stops, `till` is not later than the expiry of either key", () => {
  walks({ stopsHalfway: true })
})

it("G69, R21: However a lock was used, it is gone 90 seconds after its last leave, and the mark after 25 hours", () => {
  for (const walk of walks({})) {
    while (walk.tokens.length > 0) walk.leave()
    walk.elapse(90_001)
    assert.includeMembers(["mark"], [...walk.keys], `seed ${walk.seed}`)
    walk.elapse(25 * hour)
    assert.isEmpty(walk.keys)
  }
})

const renewals = [
  ["a sole holder", [0], [0]],
  ["sole holders of two locks", [0, 1], [0, 1]],
  ["the first of two holders", [1, 1], [0]],
  ["the second of two holders", [1, 1], [1]],
  ["a waiter", [0, 0], [1]]
] as const

it.each(renewals)(
  "R21: After a move to a clock that is behind, renewing %s restores the expiry",
  (_, taken, renewed) => {
    // The longer leases show that the expiry does not come from the renewal's own ttl.
    for (const [skew, ttlMillis] of [[25_000, 10_000], [hour, 10_000], [25_000, hour]] as const) {
      const walk = new Walk(1, {})
      for (const lock of taken) walk.acquire(lock, ttlMillis, true)
      const entries = () => locks.flat().flatMap((key) => walk.redis.database.get(key) ?? [])
      const before = entries().map(({ expiresAt }) => expiresAt)
      // `MIGRATE` carries the remaining time of a key.
      for (const entry of entries()) entry.expiresAt -= skew
      walk.now -= skew
      const items = renewed.map((i) => ({ ...walk.tokens[i]!, ttlMillis: 10_000, livenessMillis: 10_000 }))
      walk.run(Lua.refresh, { locks, subscribed: true, items })
      assert.deepStrictEqual(entries().map(({ expiresAt }) => expiresAt), before)
    }
  }
)

it("R46: The leases in the order keep others out for as long as they last, after their record was evicted", () => {
  const walk = new Walk(1, {})
  for (let i = 0; i < 2; i++) walk.acquire(1, hour, false)
  walk.redis.database.delete(locks[1]![0])
  for (const millis of [1, hour / 2]) {
    walk.elapse(millis)
    assert.include(JSON.stringify(walk.acquire(1, 50, false)), "Refused")
  }
})

it("R65: A clock that was years ahead for a moment does not make later records stay", () => {
  const walk = new Walk(1, {})
  walk.elapse(20_000 * hour)
  walk.acquire(0, 50, false)
  walk.elapse(-20_000 * hour)
  walk.acquire(1, 50, false)
  walk.elapse(31_000)
  assert.sameMembers([...walk.keys], ["a:fence", "mark"])
})
