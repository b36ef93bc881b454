/**
 * Commands that arrive late or once more, from a driver that repeats them or a network that held them back (R3, R15).
 */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { randomUUID } from "node:crypto"
import type { AcquireInput } from "../../src/internal/redis/lua/generated.js"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import { plainRelease } from "../support/leaving.js"
import { redisUrl } from "../support/needs.js"
import { startProxy } from "../support/proxy.js"
import { redis } from "../support/redisServer.js"
import { recordScripts } from "../support/scripts.js"
import { waitFor } from "../support/until.js"
import { connectRedis, keysOf, openClient, send } from "./backends.js"
import {
  Client,
  gone,
  granted,
  held,
  long,
  refused,
  restartIfSlow,
  target,
  together,
  waiting,
  within
} from "./clients.js"

const url = redisUrl()

/** The duration of a tombstone that ends during a test. */
const brief = 150

/** A client of the server itself, that sends what any process may have sent before. */
const world = Effect.gen(function*() {
  const client = yield* openClient(url)
  const a = new Client(yield* connectRedis(url), randomUUID())
  const lock = keysOf(target(a.key))
  const now = Effect.promise(() =>
    client.time().then(([s, micros]) => Number(s) * 1000 + Math.floor(Number(micros) / 1000))
  )
  const timedAcquire = (token: string, notAfter: number, more: Partial<AcquireInput> = {}) =>
    Effect.promise(() =>
      send(client, Lua.acquire, {
        claims: [{ keys: lock, permits: 1, limit: 1 }],
        token,
        ttlMillis: long,
        livenessMillis: long,
        fence: 0,
        isProven: false,
        notAfter,
        wait: false,
        subscribed: true,
        delayMillis: 0,
        inbox: "nobody",
        metadata: "",
        ...more
      })
    )
  const acquire = (...input: Parameters<typeof timedAcquire>) =>
    Effect.map(timedAcquire(...input), ([, { _tag }]) => _tag)
  const leave = (token: string, tombstoneUntil: number) =>
    Effect.promise(() =>
      send(client, Lua.leave, {
        locks: [lock],
        inbox: "",
        items: [{ lock: 0, token, ...plainRelease, tombstoneUntil }]
      })
    )
  const left = Effect.promise(() => client.keys(`${lock[0].slice(0, -"fence".length)}*`))
  return { a, client, lock, now, acquire, timedAcquire, leave, left }
})

describe("a server that does not know a script", () => {
  const join = {
    id: "id",
    token: "T",
    replaces: undefined,
    isWanted: () => true,
    ttlMillis: long,
    keepMillis: 0,
    acceptsFailure: false,
    waitsForConnection: true
  }

  /** A process that has sent its scripts. The server has forgotten all of them but those that leave. */
  const forgetful = Effect.gen(function*() {
    const { url } = yield* redis
    const a = new Client(yield* connectRedis(url), "key")
    const client = yield* openClient(url)
    yield* a.once("first", { key: "other" })
    yield* together([a.once("second", { key: "other" }), a.leave("second")])
    yield* a.store.flights.join({ ...join, id: "other" })
    yield* Effect.promise(async () => {
      await client.script("FLUSH")
      for (const { lua } of [Lua.leave, Lua.leaveFlight, Lua.inspect]) await client.script("LOAD", lua)
    })
    return a
  })

  it.live("R51: An acquire does not overtake the first leave of a connection", () =>
    Effect.gen(function*() {
      const a = new Client(yield* connectRedis((yield* redis).url), "key")
      granted(yield* a.once("A"))
      // The acquire for two keys with different limits shares no call with the leave.
      const claims = [{ ...target("key"), permits: 1, limit: 1 }, { ...target("other"), permits: 1, limit: 2 }]
      const [, { answer }] = yield* together([a.leave("A"), a.store.acquire({ ...a.request("B", false), claims })])
      assert.strictEqual(answer._tag, "Granted")
    }))

  /** For a token that leaves just after its request was first sent. */
  const wantedOnce = (): () => boolean => {
    let isWanted = true
    return () => {
      queueMicrotask(() => isWanted = false)
      return isWanted
    }
  }

  it.live("R47: An acquire is not sent again after its leave, to a server that did not know the script", () =>
    Effect.gen(function*() {
      for (const wait of [false, true]) {
        const a = yield* forgetful
        const acquired = a.store.acquire({ ...a.request("A", wait), isWanted: wantedOnce() })
        const [exit] = yield* together([Effect.result(acquired), a.leave("A")])
        assert.strictEqual(exit._tag, "Failure")
        assert.deepInclude(yield* a.inspect(), { used: 0, waiting: 0 })
        granted(yield* a.once("B"))
        yield* a.leave("B")
      }
    }))

  it.live("R47: A join is not sent again after its leave, to a server that did not know the script", () =>
    Effect.gen(function*() {
      const { store: { flights } } = yield* forgetful
      const joined = flights.join({ ...join, isWanted: wantedOnce() })
      const [exit] = yield* together([Effect.result(joined), flights.leave({ id: "id", token: "T" })])
      assert.strictEqual(exit._tag, "Failure")
      assert.strictEqual((yield* flights.join({ ...join, token: "U" }))._tag, "Leads")
    }))
})

describe("an acquire that arrives after its time limit", () => {
  for (const wait of [false, true]) {
    it.live(`An acquire that arrives after its time limit creates nothing, ${wait ? "waiting" : "not waiting"}`, () =>
      Effect.gen(function*() {
        const { acquire, left, now } = yield* world
        assert.strictEqual(yield* acquire("A", (yield* now) - 1, { wait }), "Late")
        assert.deepStrictEqual(yield* left, [])
      }))
  }

  it.live("An acquire that arrives in the millisecond in which its tombstone ends creates nothing", () =>
    Effect.gen(function*() {
      const { now, timedAcquire } = yield* world
      // Repeated until one arrives in that millisecond. A round trip takes less than that.
      for (let i = 0;; i++) {
        const notAfter = (yield* now) + 1
        const [at, { _tag }] = yield* timedAcquire(`T${i}`, notAfter)
        assert.strictEqual(_tag === "Late", at >= notAfter)
        if (at === notAfter) return
      }
    }))

  it.live("A late copy of an acquire does not change what the first copy got", () =>
    Effect.gen(function*() {
      const { a, acquire, lock, now } = yield* world
      yield* a.once("A", { ttl: 30_000 })
      const claims = [{ keys: lock, permits: 1, limit: 2 }]
      assert.strictEqual(yield* acquire("A", (yield* now) - 1, { claims }), "Late")
      const found = yield* a.inspect()
      assert.strictEqual(found.limit, 1)
      assert.isAtMost(found.holders[0]!.remainingMillis, 30_000)
    }))
})

describe("a tombstone", () => {
  it.live("A tombstone makes a late copy of the acquire do nothing", () =>
    Effect.gen(function*() {
      const { a, acquire, leave, now } = yield* world
      const until = (yield* now) + 30_000
      yield* leave("A", until)
      assert.strictEqual(yield* acquire("A", until), "Gone")
      assert.strictEqual(yield* acquire("A", until, { wait: true }), "Gone")
      gone(yield* a.refresh("A"))
      assert.deepInclude(yield* a.inspect(), { used: 0, waiting: 0, lastFence: 0 })
    }))

  it.live("A tombstone also ends what the first copy got, held or waiting", () =>
    Effect.gen(function*() {
      const { a, acquire, leave, now } = yield* world
      const until = (yield* now) + 30_000
      yield* a.once("A")
      yield* a.lock("B")
      yield* leave("B", until)
      yield* leave("A", until)
      for (const token of ["A", "B"]) assert.strictEqual(yield* acquire(token, until, { wait: true }), "Gone")
      assert.deepInclude(yield* a.inspect(), { used: 0, waiting: 0 })
    }))

  it.live("A tombstone does not block other callers", () =>
    Effect.gen(function*() {
      const { a, leave, now } = yield* world
      yield* leave("A", (yield* now) + 30_000)
      granted(yield* a.once("B"))
      refused(yield* a.once("C"))
      waiting(yield* a.lock("D"))
      yield* a.leave("B")
      held(yield* a.refresh("D"))
    }))

  it.live("A copy of the leave does not change its tombstone", () =>
    Effect.gen(function*() {
      const { acquire, leave, now } = yield* world
      const until = (yield* now) + 30_000
      yield* leave("A", until)
      yield* leave("A", until)
      yield* leave("A", until - 1000)
      assert.strictEqual(yield* acquire("A", until), "Gone")
    }))

  // The store forgets the acquire when its leave is confirmed, so a second leave of the token has no tombstone.
  it.live("A second leave without a tombstone does not remove the first one's", () =>
    Effect.gen(function*() {
      const { acquire, leave, now } = yield* world
      const until = (yield* now) + 30_000
      yield* leave("A", until)
      yield* leave("A", 0)
      assert.strictEqual(yield* acquire("A", until), "Gone")
    }))

  it.live("A tombstone disappears with the next caller after its end", () =>
    Effect.gen(function*() {
      const { a, client, leave, lock: [record, order], now } = yield* world
      yield* leave("A", (yield* now) + brief)
      yield* Effect.sleep(brief + 50)
      yield* a.once("B")
      assert.sameMembers(yield* Effect.promise(() => client.hkeys(record)), ["#", "#1"])
      assert.strictEqual(yield* Effect.promise(() => client.exists(order)), 0)
    }))
})

/** A process whose connection can be lost with its commands. The driver repeats them on the next connection. */
const breakable = (url: string) =>
  Effect.gen(function*() {
    const proxy = yield* Effect.acquireRelease(
      Effect.promise(() => startProxy(Number(new URL(url).port))),
      (proxy) => Effect.promise(() => proxy.close())
    )
    const { client, ...process } = yield* connectRedis(proxy.url, { pubSubUrl: url })
    const a = new Client(process, randomUUID())
    const sent = recordScripts(client)
    const server = yield* openClient(url)
    const until = (condition: () => boolean) => Effect.promise(() => waitFor(condition))
    const stall = Effect.sync(proxy.stall)
    const untilSent = (commands: number) => until(() => sent.length === commands)
    const lose = Effect.sync(() => {
      client.stream.destroy()
      proxy.heal({ leaveDead: true })
    })
    return {
      a,
      stall,
      deliver: Effect.sync(() => proxy.heal({ deliver: true })),
      untilSent,
      lose,
      /** The first command is sent on one connection, and answered on the next. */
      answeredLater: <A, E>(command: Effect.Effect<A, E>) =>
        Effect.gen(function*() {
          yield* stall
          const fiber = yield* Effect.forkChild(command)
          yield* untilSent(1)
          yield* lose
          return yield* Fiber.join(fiber)
        }),
      untilLost: until(() => client.status !== "ready"),
      /** The bytes of the first command, which the network delivers late. */
      lateCopy: Effect.promise(() => server.call(sent[0]!.command, ...sent[0]!.args))
    }
  })

describe("a join that the network delivers again", () => {
  it.live("A late copy of a join does not lead when a cached outcome answered the join on a later connection", () =>
    restartIfSlow(Effect.gen(function*() {
      const { a, answeredLater, lateCopy } = yield* breakable(url)
      const { store: { flights } } = yield* connectRedis(url)
      const common = { id: a.key, waitsForConnection: true }
      const join = { ...common, replaces: undefined, isWanted: () => true, ttlMillis: long, acceptsFailure: false }
      yield* flights.join({ ...join, token: "A", keepMillis: 0 })
      const answer = yield* within(
        brief,
        Effect.gen(function*() {
          const outcome = { payload: "1", keepMillis: brief, staleMillis: 0, isFailure: false, retentionMillis: long }
          yield* flights.finish({ ...common, ...outcome, token: "A" })
          return yield* answeredLater(a.store.flights.join({ ...join, token: "B", keepMillis: brief }))
        })
      )
      assert.strictEqual(answer._tag, "Cached")
      yield* Effect.sleep(brief)
      yield* lateCopy
      assert.isUndefined((yield* flights.inspect(a.key)).leader)
    })))
})

describe("an acquire that the network delivers again", () => {
  it.live("A late copy of an acquire does nothing when the acquire was given up and left on a later connection", () =>
    Effect.gen(function*() {
      const { a, lateCopy, lose, stall, untilLost, untilSent } = yield* breakable(url)
      yield* stall
      const acquiring = yield* Effect.forkChild(a.once("A"))
      yield* untilSent(1)
      yield* Fiber.interrupt(acquiring)
      yield* lose
      yield* untilLost
      yield* a.leave("A")
      yield* lateCopy
      assert.strictEqual((yield* a.inspect()).used, 0)
    }))

  it.live("A late copy of an acquire does nothing when the acquire was answered and left on a later connection", () =>
    Effect.gen(function*() {
      const { a, answeredLater, lateCopy } = yield* breakable(url)
      granted(yield* answeredLater(a.once("A")))
      yield* a.leave("A")
      yield* lateCopy
      assert.strictEqual((yield* a.inspect()).used, 0)
    }))

  it.live("A late copy of an acquire does nothing when the acquire was refused on a later connection", () =>
    Effect.gen(function*() {
      const { a, answeredLater, lateCopy } = yield* breakable(url)
      const other = new Client(yield* connectRedis(url), a.key)
      yield* other.once("B")
      refused(yield* answeredLater(a.once("A")))
      yield* other.leave("B")
      yield* lateCopy
      assert.strictEqual((yield* a.inspect()).used, 0)
    }))

  it.live("A late copy of an acquire does nothing when its leave was repeated on a later connection", () =>
    Effect.gen(function*() {
      const { a, lateCopy, lose, stall, untilSent } = yield* breakable(url)
      yield* stall
      const acquiring = yield* Effect.forkChild(a.once("A"))
      yield* untilSent(1)
      yield* Fiber.interrupt(acquiring)
      const leaving = yield* Effect.forkChild(a.leave("A"))
      yield* untilSent(2)
      yield* lose
      yield* Fiber.join(leaving)
      yield* lateCopy
      assert.strictEqual((yield* a.inspect()).used, 0)
    }))

  it.live("A late copy of an acquire does nothing after two leaves", () =>
    Effect.gen(function*() {
      const { a, lateCopy, lose, stall, untilLost, untilSent } = yield* breakable(url)
      yield* stall
      const acquiring = yield* Effect.forkChild(a.once("A"))
      yield* untilSent(1)
      yield* Fiber.interrupt(acquiring)
      yield* lose
      yield* untilLost
      yield* a.leave("A")
      yield* a.leave("A")
      yield* lateCopy
      assert.strictEqual((yield* a.inspect()).used, 0)
    }))

  it.live("An acquire is not sent with its script after its caller has left", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { a, deliver, stall, untilSent } = yield* breakable(url)
      const admin = yield* openClient(url)
      yield* a.once("first", { key: "other" })
      yield* Effect.promise(() => admin.script("FLUSH"))
      yield* stall
      let isWanted = true
      const acquiring = yield* Effect.forkChild(a.store.acquire({ ...a.request("A", false), isWanted: () => isWanted }))
      yield* untilSent(2)
      yield* Fiber.interrupt(acquiring)
      isWanted = false
      const leaving = yield* Effect.forkChild(a.leave("A"))
      yield* untilSent(3)
      yield* deliver
      yield* Fiber.join(leaving)
      assert.strictEqual((yield* a.inspect()).used, 0)
    }))

  it.live("A leave is sent with its script though its caller was interrupted while it waited", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { a, deliver, stall, untilSent } = yield* breakable(url)
      const admin = yield* openClient(url)
      yield* a.leave("first")
      yield* a.once("A")
      yield* Effect.promise(() => admin.script("FLUSH"))
      yield* stall
      const leaving = yield* Effect.forkChild(Effect.uninterruptible(a.leave("A")))
      yield* untilSent(3)
      yield* TestEdition.interruptFork(leaving)
      yield* Effect.yieldNow
      yield* deliver
      yield* Fiber.await(leaving)
      assert.strictEqual((yield* a.inspect()).used, 0)
    }))

  it.live("An acquire that was answered on its own connection needs no tombstone", () =>
    Effect.gen(function*() {
      const { a, client, left } = yield* world
      yield* a.once("A")
      yield* a.leave("A")
      assert.deepStrictEqual(yield* left, [keysOf(target(a.key))[0]])
      assert.isAbove(yield* Effect.promise(() => client.pttl(keysOf(target(a.key))[0])), 0)
    }))
})
