/** R42: what the scripts do for `graceAfterRestart`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { randomUUID } from "node:crypto"
import { graceMillisIn } from "../../src/internal/port/store.js"
import { slotOf, tagOf } from "../../src/internal/redis/driver/slots.js"
import type { KnownServer } from "../../src/internal/redis/lua/generated.js"
import { makeAgingServer } from "../support/agingServer.js"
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
  // Its first use makes it read the note, so that must come before the note changes.
  yield* Effect.andThen(young.refresh("none"), young.inspect())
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
      const { graceMillis, holder } = waiting(yield* young.refresh("B"))
      // A clock may be a hundredth too fast.
      almost(graceMillis, 1.01 * long)
      assert.isUndefined(holder)
      assert.strictEqual((yield* young.once("A3", { key: "free" }))._tag, "InGrace")
      // R24: unless a majority of servers has it.
      const proven = { ...young.request("P", false, { key: "proven" }), fence: 7, isProven: true }
      assert.strictEqual((yield* young.store.acquire(proven)).answer._tag, "Granted")
      // The later end counts: here that of the lease.
      held(yield* young.refresh("A2", { key: "other", ttl: 2 * long }))
      assert.isDefined(refused(yield* young.once("B2", { key: "other" }))[0].holder)
      // A request for several keys names only those that have a holder.
      const both = [young.request("B3", false, { key: "free" }), young.request("B3", false, { key: "other" })]
      const { answer } = yield* young.store.acquire({ ...both[0]!, claims: both.flatMap(({ claims }) => claims) })
      assert.deepStrictEqual(refused(answer).map(({ key }) => key), ["other"])
      held(yield* old.refresh("B"))
      granted(yield* old.once("A3", { key: "free" }))
    }))

  it.live("R42: A release in a grace makes the first waiter ask again if it fits, and a refresh does not", () =>
    Effect.gen(function*() {
      const { plain, young } = yield* setup
      for (const token of ["A", "B"]) granted(yield* plain.once(token, { limit: 2 }))
      waiting(yield* plain.lock("C", { limit: 2, permits: 2 }))
      waiting(yield* young.lock("D", { limit: 2 }))
      yield* young.leave("A")
      assert.deepStrictEqual(yield* plain.events, [])
      yield* young.leave("B")
      assert.deepStrictEqual(yield* plain.events, [{ _tag: "RecheckNeeded", token: "C" }])
      waiting(yield* young.refresh("D"))
      assert.deepStrictEqual([yield* plain.events, yield* young.events], [[], []])
    }))

  it.live("R42: A holder that outlasts the grace is named only if it leaves too few permits", () =>
    Effect.gen(function*() {
      const { plain, young } = yield* setup
      granted(yield* plain.once("A", { limit: 3, ttl: 2 * long }))
      const causesFor = (permits: number) =>
        Effect.gen(function*() {
          const [token, terms] = [`for ${permits}`, { limit: 3, permits }]
          const answers = [
            yield* young.once(token, terms),
            yield* young.lock(token, terms),
            yield* young.refresh(token)
          ]
          return answers.map((answer) => `${answer._tag} ${graceMillisIn(answer) ? "grace" : "holder"}`)
        })
      assert.deepStrictEqual(yield* causesFor(2), ["InGrace grace", "Waiting grace", "Waiting grace"])
      assert.deepStrictEqual(yield* causesFor(3), ["Refused holder", "Waiting holder", "Waiting holder"])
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
      assert.strictEqual((yield* adopt(young))._tag, "InGrace")
      granted(yield* adopt(old))
    }))

  it.live("R42, R50: A ticket that is refused during a grace outlasts it by a `ttl`", () =>
    Effect.gen(function*() {
      const { old, plain, young } = yield* setup
      const terms = { limit: 2 }
      // The record keeps its first holder apart from the others.
      for (const token of ["A", "B"]) {
        granted(yield* plain.once(token, terms))
        yield* plain.store.leave([{ target: target("k"), token, reserveMillis: long / 2 }])
      }
      const adopt = (by: Client, adopts: string) =>
        Effect.map(by.store.acquire({ ...by.request(`${adopts}2`, false, terms), adopts }), ({ answer }) => answer)
      for (const token of ["A", "B"]) {
        assert.strictEqual((yield* adopt(young, token))._tag, "InGrace")
      }
      const { holders } = yield* plain.inspect()
      assert.lengthOf(holders, 2)
      for (const { remainingMillis } of holders) almost(remainingMillis, 2.01 * long)
      for (const token of ["A", "B"]) granted(yield* adopt(old, token))
    }))

  it.live("R42: A server of a quorum that has lost its data grants nothing, before any process has noticed", () =>
    Effect.gen(function*() {
      const { connect, loseNote, old } = yield* setup
      const member = yield* connect(long, "Emptied")
      granted(yield* member.once("A", { key: "before" }))
      yield* loseNote
      assert.strictEqual((yield* member.once("B"))._tag, "InGrace")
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

type Identity = Omit<KnownServer, "unseenMillis" | "watchedMillis">

const unknown: Identity = { run: "", former: "", history: "", node: "", createdAt: "", replacedAt: 0, graceMillis: 0 }

interface Asking {
  readonly expires?: boolean
  readonly isReadOnly?: boolean
  readonly losesWithData?: boolean
  readonly graceMillis?: number
  readonly unseenMillis?: number
}

const make = () => {
  const clock = { millis: 1e12 }
  const server = makeAgingServer(() => clock.millis)
  /** A process reports how long it has watched the server that an earlier answer named. */
  const ask = (watchedMillis: number, seen: Identity = unknown, options: Asking = {}) => {
    const { expires = false, graceMillis = 0, isReadOnly = false, losesWithData = false } = options
    const known = { ...seen, watchedMillis, unseenMillis: options.unseenMillis ?? (seen === unknown ? -1 : 0) }
    const answer = server.age({
      keys: ["server"],
      known,
      losesWithData,
      expires,
      isReadOnly,
      needsPrimary: true,
      graceMillis
    })
    return answer._tag === "Age" ? answer : assert.fail(answer._tag)
  }
  /** How long ago the server has replaced another, or `undefined` without evidence of that. */
  const replaced = (seen?: Identity, options?: Asking) => {
    const { replacedAt, replacedMillis } = ask(0, seen, options)
    return replacedAt === 0 ? undefined : replacedMillis
  }
  return { ...server, ask, clock, replaced }
}

describe("the note about how long a server was watched", () => {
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

  it("R42: The note starts anew if the address has come back since the note was created", () => {
    const { ask, clock } = make()
    const other = { ...ask(500, ask(0)), run: "b", history: "2" }
    clock.millis += 20_000
    assert.strictEqual(ask(0, other, { unseenMillis: 30_000 }).watchedMillis, 500)
    assert.strictEqual(ask(0, other, { unseenMillis: 10_000 }).watchedMillis, 0)
    assert.strictEqual(ask(0).watchedMillis, 0)
  })

  it("The note can be lost without harm, except in a quorum, where a lost note means lost leases", () => {
    const { ask, redis } = make()
    const seen = ask(0)
    redis.database.clear()
    assert.strictEqual(ask(500, seen).watchedMillis, 500)
    redis.database.clear()
    const emptied = ask(900, seen, { losesWithData: true })
    assert.strictEqual(emptied.watchedMillis, 0)
    assert.strictEqual(ask(900, seen, { losesWithData: true }).watchedMillis, 0)
    assert.strictEqual(ask(100, emptied, { losesWithData: true }).watchedMillis, 100)
  })
})

describe("the evidence that a server has replaced another", () => {
  const restarted = { run: "b", history: "2", uptimeSeconds: 4 }

  it("G117, R42: There is none at a first start, with a new prefix, after a flush, or when a replica connects", () => {
    const { about, ask, redis, replaced } = make()
    // A new prefix may begin on a server that was promoted once.
    about.former = "ab"
    const seen = ask(0)
    assert.strictEqual(seen.replacedAt, 0)
    assert.isUndefined(replaced())
    about.history = "2"
    assert.isUndefined(replaced())
    redis.database.clear()
    assert.isUndefined(replaced(seen))
  })

  it("G117, R42: A refused command neither makes evidence nor hides it, whichever call of the script it is", () => {
    for (const isRestarted of [false, true]) {
      for (let refused = 1; refused <= 20; refused++) {
        const { about, ask, redis, replaced } = make()
        const seen = ask(0)
        if (isRestarted) Object.assign(about, restarted)
        let calls = 0
        redis.guard = () => ++calls === refused ? "NOPERM" : undefined
        // After the restart, only the note has the evidence.
        Result.try(() => ask(0, isRestarted ? unknown : seen))
        redis.guard = () => undefined
        assert.strictEqual(replaced(), isRestarted ? 3_000 : undefined, `call ${refused}`)
      }
    }
  })

  it("G117, R42: A process that has watched another server is evidence, and even an idle one notes that for others", () => {
    const { about, ask, clock, redis, replaced } = make()
    const seen = ask(0, unknown, { isReadOnly: true })
    assert.strictEqual(redis.call("EXISTS", "server"), 0)
    Object.assign(about, restarted)
    assert.isUndefined(replaced())
    // The uptime does not say since when it has had the address.
    const second = ask(0, seen, { isReadOnly: true, unseenMillis: 5_000 })
    assert.strictEqual(second.replacedMillis, 0)
    clock.millis += 500
    assert.strictEqual(replaced(), 500)
    redis.database.clear()
    assert.strictEqual(replaced(second), 500)
  })

  it("G117, R42: Such a process counts from the note only if that dates from after it last saw its own server", () => {
    const { about, ask, clock, replaced } = make()
    const seen = ask(0)
    Object.assign(about, restarted)
    // This new process goes by the uptime.
    assert.strictEqual(replaced(), 3_000)
    clock.millis += 20_000
    assert.strictEqual(replaced(seen, { unseenMillis: 30_000 }), 20_000)
    assert.strictEqual(replaced(seen, { unseenMillis: 20_000 }), 0)
  })

  it("G117, R42: Such a process corrects a note that one who knew less has restored", () => {
    const { about, ask, redis, replaced } = make()
    const seen = ask(0)
    Object.assign(about, restarted)
    const [byUptime, informed] = [ask(0), ask(0, seen)]
    redis.database.clear()
    assert.deepStrictEqual([replaced(byUptime), replaced(informed), replaced()], [3_000, 0, 0])
  })

  it("G117, R42: It does not count from a note without evidence if both servers have been running at a time", () => {
    for (const [uptimeSeconds, expected] of [[25, 20_000], [29, 20_000], [30, 0], [35, 0]] as const) {
      const { about, ask, clock, redis, replaced } = make()
      const seen = ask(0)
      redis.database.clear()
      Object.assign(about, restarted, { uptimeSeconds })
      assert.isUndefined(replaced())
      clock.millis += 20_000
      assert.strictEqual(replaced(seen, { unseenMillis: 30_000 }), expected)
    }
  })

  it("G117, R42: A replication ID of zeros is no evidence of the same server", () => {
    const { about, ask } = make()
    about.history = "000"
    const seen = ask(0)
    assert.isTrue(ask(0, seen).isKnown)
    about.run = "b"
    assert.isFalse(ask(0, seen).isKnown)
  })

  it("G82, R42: A clock that steps back to before the replacement costs only one more grace", () => {
    const { about, ask, clock, replaced } = make()
    ask(0)
    Object.assign(about, restarted)
    const early = ask(0)
    assert.strictEqual(early.replacedMillis, 3_000)
    clock.millis -= 600_000
    assert.strictEqual(replaced(), 0)
    clock.millis += 500
    assert.deepStrictEqual([replaced(early), replaced()], [500, 500])
  })

  it("G117, R42: A note that names another server is evidence, from the restart on, or from now after a promotion", () => {
    const { about, ask, replaced } = make()
    ask(0)
    Object.assign(about, restarted)
    assert.strictEqual(replaced(), 3_000)
    Object.assign(about, { former: "2", history: "3" })
    assert.strictEqual(replaced(), 0)
  })

  for (
    const [what, next, expected] of [
      ["a restart of the node", { node: "n1" }, 3_000],
      ["the promotion of its replica", { node: "n2", former: "1" }, 0],
      ["no move of the slot", { node: "n2" }, undefined]
    ] as const
  ) {
    it(`G117, R42: In a cluster, the note takes ${what} for a replacement`, () => {
      const { about, ask, replaced } = make()
      about.node = "n1"
      ask(0)
      Object.assign(about, restarted, next)
      assert.strictEqual(replaced(), expected)
    })
  }

  it("R21, R42: The note of the default grace expires 40 days after its last use", () => {
    const { ask, clock, redis } = make()
    const seen = ask(0, unknown, { expires: true })
    clock.millis += 1_000
    ask(0, seen, { expires: true })
    assert.strictEqual(redis.call("PTTL", "server"), 40 * 86_400_000)
  })
})

describe("the longest grace in the note", () => {
  it("G117, R42: It survives a replacement, in the data or in a process", () => {
    const { about, ask, redis } = make()
    ask(0, unknown, { graceMillis: 30_000 })
    const seen = ask(0, unknown, { graceMillis: 10_000 })
    Object.assign(about, { run: "b", history: "2" })
    assert.strictEqual(ask(0, unknown, { graceMillis: 10_000 }).graceMillis, 30_000)
    redis.database.clear()
    ask(0, seen, { isReadOnly: true })
    assert.strictEqual(ask(0, unknown, { graceMillis: 10_000 }).graceMillis, 30_000)
  })

  it("R42: It gives way to a shorter one a day after its last use, although processes remember it", () => {
    const { ask, clock } = make()
    let seen = ask(0, unknown, { graceMillis: 30_000 })
    const lengths = [43_200_000, 43_200_000, 1].map((millis) => {
      clock.millis += millis
      seen = ask(0, seen, { graceMillis: 10_000 })
      return seen.graceMillis
    })
    assert.deepStrictEqual(lengths, [30_000, 30_000, 10_000])
    clock.millis += 2 * 86_400_000
    assert.strictEqual(ask(0, unknown, { isReadOnly: true }).graceMillis, 10_000)
  })
})
