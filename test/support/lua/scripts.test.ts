/**
 * Runs the shipped scripts on the in-memory Redis and on a real one, and compares the results. The traces are random
 * operations on locks and flights, in which Redis loses a key, is full, or refuses a command in the middle of a script.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Redis as Client } from "ioredis"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import type { Script } from "../../../src/internal/redis/lua/script.js"
import { onKeys } from "../../store/onKeys.js"
import { enoughAfter } from "../enough.js"
import * as FastCheck from "../fastCheck.js"
import { redisWith } from "../redisServer.js"
import { openClient, own, same, shown, toText } from "./real.js"
import { Redis, toBytes } from "./redis.js"

/** So far ahead of the real server's clock that no key expires there. */
const start = Date.now() + 3_600_000

const [clock, ears, log] = ["test:clock", "test:ears", "test:log"]

const scripts = [
  ...[Lua.acquire, Lua.refresh, Lua.leave, Lua.lower, Lua.raiseFence, Lua.revoke, Lua.inspect],
  ...[Lua.join, Lua.refreshFlights, Lua.finish, Lua.refuse, Lua.leaveFlight, Lua.fetch, Lua.forget],
  ...[Lua.readCached, Lua.recheck, Lua.confirm, Lua.cancelFlight, Lua.relay]
] as ReadonlyArray<Script<any, unknown>>

const lockKeys = (n: number): Lua.LockKeys => {
  const key = `{lock}${n}`
  return [`${key}:fence`, `${key}:order`]
}
const flightKeys = (n: number): Lua.FlightKeys => {
  const key = `{flight}${n}`
  return [`${key}:state`, `${key}:followers`, `${key}:marks`, `${key}:outcomes`]
}
const allKeys = [0, 1].flatMap((n) => [...lockKeys(n), ...flightKeys(n)])

const token = FastCheck.integer({ min: 0, max: 4 }).map((n) => `T${n}`)
const one = FastCheck.constantFrom<number>(0, 0, 0, 1)
const millis = FastCheck.constantFrom(50, 1_000, 30_000, 30_000)
const few = FastCheck.integer({ min: 1, max: 3 })
const subscribed = FastCheck.boolean()
const inbox = FastCheck.constantFrom("ear", "ear", "deaf", "cluster~")
const ahead = FastCheck.constantFrom(1_000, 1_000, 1_000, 1_000, 60, -1)
const payload = FastCheck.constantFrom("{}", "{\"a\":\"é\"}", ...[5_000, 70_000].map((size) => `"${"x".repeat(size)}"`))
/** The fault during a script: none, full memory, or one refused command. */
const fault = FastCheck.oneof(
  { weight: 10, arbitrary: FastCheck.constant("") },
  { weight: 1, arbitrary: FastCheck.constant("full") },
  {
    weight: 2,
    arbitrary: FastCheck.constantFrom("HSET", "ZADD", "SET", "HDEL", "ZREM", "DEL", "PEXPIREAT", "ZRANGE", "HMGET")
  }
)

const script = <In>(weight: number, script: Script<In, unknown>, input: FastCheck.Arbitrary<(now: number) => In>) => ({
  weight,
  arbitrary: FastCheck.tuple(input, fault).map(([make, fault]) => ({
    verb: "run" as const,
    fault,
    name: script.name,
    shown: JSON.stringify(make(0)).slice(0, 300),
    make: (now: number) => {
      const given = make(now)
      return { keys: script.keys(given), args: script.args(given).map(String) }
    }
  }))
})

const step = FastCheck.oneof(
  script(
    10,
    Lua.acquire,
    FastCheck.record({
      token,
      locks: FastCheck.oneof({ weight: 6, arbitrary: one.map((n) => [n]) }, {
        weight: 1,
        arbitrary: FastCheck.constant<Array<number>>([0, 1])
      }),
      wait: FastCheck.boolean(),
      permits: FastCheck.oneof({ weight: 3, arbitrary: FastCheck.constant(1) }, { weight: 1, arbitrary: few }),
      limit: FastCheck.oneof({ weight: 9, arbitrary: FastCheck.constant(2) }, { weight: 1, arbitrary: few }),
      ttlMillis: millis,
      livenessMillis: millis,
      // With a delay, too (R48).
      subscribed,
      delayMillis: FastCheck.constantFrom(0, 0, 50, 1_000),
      inbox,
      ahead
    }).map((given) => (now: number) => ({
      ...given,
      claims: given.locks.map((n) => ({
        keys: lockKeys(n),
        permits: Math.min(given.permits, given.limit),
        limit: given.limit
      })),
      wait: given.wait && given.locks.length === 1,
      notAfter: now + given.ahead,
      metadata: toBytes("of wörker 1"),
      isProven: given.ahead % 6 === 1,
      fence: given.ahead % 2 === 0 ? 0 : (now + given.ahead) * 1_000
    }))
  ),
  script(
    7,
    Lua.leave,
    FastCheck.record({
      inbox,
      items: FastCheck.uniqueArray(FastCheck.record({ lock: FastCheck.constantFrom(0, 1), token, ahead }), {
        selector: ({ lock }) => lock,
        minLength: 1,
        maxLength: 2
      })
    }).map(({ inbox, items }) => (now: number) => ({
      inbox,
      locks: items.map(({ lock }) => lockKeys(lock)),
      items: items.map(({ ahead, token }, lock) => ({
        lock,
        token,
        tombstoneUntil: ahead === 60 ? now + 500 : 0,
        reserveMillis: ahead === -1 ? 500 : 0,
        wasLost: false
      }))
    }))
  ),
  script(
    5,
    Lua.refresh,
    FastCheck.record({
      subscribed,
      items: FastCheck.array(
        FastCheck.record({ lock: FastCheck.constantFrom(0, 1), token, ttlMillis: millis, livenessMillis: millis }),
        { minLength: 1, maxLength: 3 }
      )
    }).map((given) => () => ({ ...given, locks: [lockKeys(0), lockKeys(1)] }))
  ),
  script(
    2,
    Lua.lower,
    FastCheck.record({ keys: one.map(lockKeys), token, permits: few }).map((one) => () => one)
  ),
  script(
    1,
    Lua.raiseFence,
    FastCheck.record({ keys: one.map(lockKeys), token, off: millis }).map(({ keys, off, token }) => (now: number) => ({
      keys,
      token,
      fence: (now + off) * 1_000
    }))
  ),
  script(
    2,
    Lua.revoke,
    FastCheck.record({ keys: one.map(lockKeys), asks: FastCheck.boolean(), off: millis }).map(
      (given) => (now: number) => ({
        ...given,
        fence: now * 1_000 - given.off * 100,
        from: given.off % 3 === 0 ? now * 1_000 - given.off * (given.off % 2 === 0 ? 100 : 200) : 0,
        after: ""
      })
    )
  ),
  script(1, Lua.inspect, one.map((n) => () => ({ keys: lockKeys(n), from: "", count: 2, isBrief: false }))),
  script(
    9,
    Lua.join,
    FastCheck.record({
      flight: one.map(flightKeys),
      token,
      ttlMillis: millis,
      inbox,
      replaces: FastCheck.oneof({ weight: 5, arbitrary: FastCheck.constant("") }, { weight: 1, arbitrary: token }),
      keepMillis: FastCheck.constantFrom(0, 0, 500),
      acceptsFailure: FastCheck.boolean(),
      rejects: FastCheck.oneof(FastCheck.constant(""), token),
      ahead
    }).map((given) => (now: number) => ({ ...given, metadata: "host 1", notAfter: now + given.ahead }))
  ),
  script(
    5,
    Lua.refreshFlights,
    FastCheck.array(FastCheck.record({ flight: one.map(flightKeys), token, ttlMillis: millis }), {
      minLength: 1,
      maxLength: 3
    }).map((items) => () => ({ items, metadata: "host 2" }))
  ),
  script(
    5,
    Lua.finish,
    FastCheck.record({
      flight: one.map(flightKeys),
      token,
      ahead,
      retentionMillis: millis,
      keepMillis: FastCheck.constantFrom(0, 0, 1_000),
      staleMillis: FastCheck.constantFrom(0, 60_000),
      isFailure: FastCheck.boolean(),
      endsCache: FastCheck.boolean(),
      age: FastCheck.constantFrom(-50, 0, 0, 1_000),
      payload: payload.map(toBytes)
    }).map((given) => (now: number) => ({ ...given, notAfter: now + given.ahead, endedAt: now - given.age }))
  ),
  script(
    3,
    Lua.readCached,
    FastCheck.record({
      flight: one.map(flightKeys).map(([state, , , outcomes]) => [state, outcomes] as const),
      keepMillis: FastCheck.constantFrom(1, 60_000),
      staleMillis: FastCheck.constantFrom(0, 60_000),
      maxAgeMillis: FastCheck.constantFrom(1, 120_000),
      acceptsFailure: FastCheck.boolean(),
      knownRun: FastCheck.oneof(FastCheck.constant(""), token)
    }).map((given) => () => given)
  ),
  script(
    1,
    Lua.recheck,
    FastCheck.array(one, { minLength: 1 }).map((all) => () => ({
      flights: all.map((n) => [flightKeys(n)[0]] as const)
    }))
  ),
  script(1, Lua.refuse, FastCheck.record({ flight: one.map(flightKeys), token }).map((given) => () => given)),
  script(
    3,
    Lua.leaveFlight,
    FastCheck.record({ flight: one.map(flightKeys), token, returnsRevalidation: FastCheck.boolean() }).map(
      (given) => (now: number) => ({ ...given, tombstoneUntil: now + 500 })
    )
  ),
  script(1, Lua.fetch, FastCheck.record({ flight: one.map(flightKeys), token }).map((given) => () => given)),
  script(
    3,
    Lua.confirm,
    FastCheck.array(FastCheck.record({ flight: one.map(flightKeys), token }), { minLength: 1, maxLength: 4 })
      .map((items) => () => ({ items }))
  ),
  script(
    2,
    Lua.cancelFlight,
    FastCheck.record({
      flight: one.map(flightKeys),
      token: FastCheck.constantFrom("X", "Y"),
      retentionMillis: millis,
      ahead
    })
      .map((given) => (now: number) => ({ ...given, notAfter: now + given.ahead, payload: "cancelled", inbox: "ear" }))
  ),
  script(
    3,
    Lua.relay,
    FastCheck.record({ flight: one.map(flightKeys), token, body: payload.map(toBytes) })
      .map((given) => () => ({ ...given, receivers: "T0 T1 T2 T3" }))
  ),
  script(
    3,
    Lua.forget,
    FastCheck.record({ flight: one.map(flightKeys), ahead, age: FastCheck.constantFrom(undefined, 0, 50, 60_000) })
      .map(({ age, ahead, flight }) => (now: number) =>
        age === undefined
          ? { flight, calledAt: 0, ageMillis: 0, notAfter: now + ahead }
          : { flight, calledAt: now - age, ageMillis: 25, notAfter: 0 }
      )
  ),
  {
    weight: 6,
    arbitrary: FastCheck.constantFrom(1, 49, 50, 1_000).map((millis) => ({ verb: "elapse" as const, millis }))
  },
  { weight: 2, arbitrary: FastCheck.constantFrom(...allKeys).map((key) => ({ verb: "lose" as const, key })) }
)

type Step = typeof step extends FastCheck.Arbitrary<infer A> ? A : never

const denied = "ERR The user executing the script can't run this command or subcommand"

/** Formats a time like the reply to TIME. */
const stampOf = (millis: number): [string, string] => [
  String(Math.floor(millis / 1_000)),
  String((millis % 1_000) * 1_000)
]

/** Runs one trace on both servers. */
class Trace {
  now = start
  private readonly told: Array<string> = []
  readonly fake: Redis

  constructor(
    readonly admin: Client,
    readonly client: Client,
    readonly shas: ReadonlyMap<string, string>,
    readonly seen: Map<string, number>
  ) {
    this.fake = new Redis({
      micros: () => this.now * 1_000,
      keysExpire: false,
      receivers: (channel) => Number(channel === "ear"),
      publish: (channel, message) => this.told.push(channel, message)
    })
  }

  async take(step: Step): Promise<void> {
    switch (step.verb) {
      case "run":
        return this.run(step)
      case "elapse":
        this.now += step.millis
        return
      case "lose":
        this.fake.database.delete(step.key)
        await this.admin.del(step.key)
        return
    }
  }

  private see(what: string): void {
    this.seen.set(what, (this.seen.get(what) ?? 0) + 1)
  }

  private async run({ make, name, fault }: Extract<Step, { readonly verb: "run" }>): Promise<void> {
    const { lua } = scripts.find((script) => script.name === name)!
    const { args, keys } = make(this.now)
    const [isFull, isDenied] = [fault === "full", fault !== "" && fault !== "full"]
    this.told.length = 0
    this.fake.isFull = isFull
    this.fake.guard = (name) => isDenied && name === fault ? denied : undefined
    const count = String(keys.length)
    const fake = own(this.fake.call("EVAL", lua, count, ...keys, ...args))

    const { admin } = this
    const [clockNow, bytes] = [stampOf(this.now), args.map((arg) => Buffer.from(arg, "latin1"))]
    await admin.pipeline().del(log, clock).rpush(clock, ...clockNow).exec()
    if (isFull) await admin.config("SET", "maxmemory", "1")
    if (isDenied) await admin.acl("SETUSER", "app", `-${fault}`)
    const real = await this.client.callBuffer("EVALSHA", this.shas.get(name)!, count, ...keys, ...bytes)
      .then(toText, shown)
    if (isFull) await admin.config("SET", "maxmemory", "0")
    if (isDenied) await admin.acl("SETUSER", "app", `+${fault}`)

    const plain = (reply: unknown) =>
      // Drop the script's sha and the line number.
      typeof reply === "object" && reply !== null && "err" in reply
        ? String(reply.err).replace(/ script: .*/, "")
        : reply
    assert.deepStrictEqual(plain(fake), plain(real), `${name} ${args.join(" ").slice(0, 200)}`)
    // A full server cannot write the log of published messages.
    if (!isFull) assert.deepStrictEqual(this.told, toText(await admin.lrangeBuffer(log, 0, -1)))
    await same(allKeys, admin, this.fake)
    const outcome = typeof fake === "string" || Array.isArray(fake)
      ? this.told.length > 0 ? "tells" : "answers"
      : "fails"
    this.see(`${name} ${outcome}${isFull ? " when full" : isDenied ? " when denied" : ""}`)
  }
}

describe("the shipped scripts on the Redis in memory", () => {
  it.live(
    "answer, tell and leave behind what they do on a real one, also when they stop half-way",
    () =>
      Effect.gen(function*() {
        const { url } = yield* redisWith({ args: ["--maxmemory-policy", "noeviction"] })
        const admin = yield* openClient(url)
        const seen = new Map<string, number>()
        yield* Effect.promise(() => admin.acl("SETUSER", "app", "on", ">pass", "~*", "&*", "+@all"))
        const client = yield* openClient(url, { username: "app", password: "pass" })
        const shas = new Map<string, string>()
        for (const { lua, name } of scripts) {
          shas.set(
            name,
            yield* Effect.promise(() => admin.script("LOAD", onKeys(lua, { clock, ears, log })).then(String))
          )
        }
        const outcomes = ["tells", "fails when full", "fails when denied", "answers when denied"]
        const missing = () => [
          ...scripts.map(({ name }) => `${name} answers`).filter((what) => !seen.has(what)),
          ...outcomes.filter((outcome) => ![...seen.keys()].some((what) => what.endsWith(` ${outcome}`)))
        ]
        const isOver = enoughAfter(8_000, () => missing().length === 0)
        const traces = FastCheck.array(step, { minLength: 20, maxLength: 60 })
        const property = FastCheck.property(traces, async (steps) => {
          if (isOver()) return
          await admin.pipeline().flushall().sadd(ears, "ear").exec()
          const trace = new Trace(admin, client, shas, seen)
          for (const step of steps) await trace.take(step)
        })
        yield* Effect.promise(() => FastCheck.assert(property, { numRuns: 400 }))
        // Each of these outcomes must occur, or the test proves nothing about it.
        assert.deepStrictEqual(missing(), [])
      }),
    180_000
  )
})
