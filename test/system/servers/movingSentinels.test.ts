/** Sentinels that restart, move, and leave their addresses to strangers. A port stands for an address. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { Redis } from "ioredis"
import { Redis as Redis5 } from "ioredis5"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { atMost, redis, serve, test, timed } from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import type { ScriptedSentinel } from "./scriptedSentinels.js"
import { host, name, scriptedSentinels } from "./scriptedSentinels.js"
import { ask } from "./topologies.js"

type Sentinels = ReadonlyArray<ScriptedSentinel>

// SAFETY: the library uses only the API that ioredis 5 and 6 have in common.
const lent = [["ioredis 5", Redis5 as unknown as typeof Redis], ["ioredis 6", Redis]] as const

/** Longer than the answer of a dead sentinel counts, and than a stranger is kept. */
const forgettingMillis = 11_000

/** A lookup that asks one silent address takes a second. */
const lookupMillis = 950

/** Both servers accept writes. The key is held at `next`, so a process is granted it only elsewhere. */
const worldAt = (primary: "old" | "next") =>
  Effect.gen(function*() {
    const servers = { old: yield* redis, next: yield* redis }
    yield* (yield* serve(servers.next.url, { ttl: 60_000 })).dlock.lock("k")
    const all = yield* scriptedSentinels(3, servers[primary])
    const [first, others] = [all[0]!, all.slice(1)]
    const firstDiesWithPrimary = Effect.gen(function*() {
      first.kill()
      yield* kill(servers.old)
      for (const one of others) one.announce(servers.next)
    })
    return { ...servers, all, first, second: all[1]!, third: all[2]!, others, firstDiesWithPrimary }
  })

const kill = (server: RedisServer) => Effect.promise(() => server.kill())

const introduce = (all: Sentinels) => all.forEach((one) => one.peers = all)

/** The connections for commands and for messages each ask. */
const untilHeard = (some: Sentinels) => until(() => some.every(({ answers }) => answers >= 2), undefined, 15_000)

const connect = (seeds: Sentinels, Client?: typeof Redis, more?: { readonly failoverDetector: boolean }) =>
  Effect.gen(function*() {
    const options = { name, sentinels: seeds.map(({ port }) => ({ host, port })), ...more }
    const client = Client && new Client(options).on("error", () => {})
    yield* Effect.addFinalizer(() => Effect.sync(() => client?.disconnect()))
    const commands = client === undefined ? RedisLayer.layerSentinel(options) : RedisLayer.layerClient(client)
    // A grace would hide a request at the wrong server.
    const layer = Dlock.layerOptions({ commandTimeout: 1_000, graceAfterRestart: 0 }).pipe(
      Layer.provide(PubSubLayer.layer)
    )
    const dlock = Context.get(yield* Layer.build(Layer.provide(layer, commands)), Dlock.Dlock)
    const attempt = () =>
      Effect.runPromise(dlock.withLockIfAvailable(Effect.void, "k"))
        .then((result) => Option.isSome(result) ? "granted" : "busy", String)
    const reaches = (expected: RegExp) => until(attempt, (found) => expected.test(found), 15_000)
    const answer = reaches(/^(busy|granted)$/)
    const isKeptOut = (millis: number) =>
      Effect.gen(function*() {
        for (const end = performance.now() + millis; performance.now() < end; yield* Effect.sleep(100)) {
          assert.notStrictEqual(yield* Effect.promise(attempt), "granted", "two holders")
        }
      })
    const isRight = Effect.map(answer, (found) => assert.strictEqual(found, "busy", "two holders"))
    const reconnect = (server: RedisServer) =>
      Effect.andThen(ask(server, (admin) => admin.client("KILL", "TYPE", "NORMAL")), answer)
    yield* answer
    return { isKeptOut, reaches, reconnect, staysRight: Effect.andThen(isRight, isKeptOut(1_000)) }
  })

describe.concurrent.each([["its own client", undefined], ...lent] as const)("a process with %s", (_, Client) => {
  /** The process is given the first sentinel, and has discovered the others. */
  const settledAt = (primary: "old" | "next") =>
    Effect.gen(function*() {
      const world = yield* worldAt(primary)
      const process = yield* connect([world.first], Client)
      yield* untilHeard(world.others)
      return { ...world, ...process }
    })

  test("R64: It ignores a stranger at the address of a former sentinel", () =>
    Effect.gen(function*() {
      const { first, isKeptOut, next, old, reconnect, second, third } = yield* settledAt("next")
      const foreign = yield* redis
      third.kill()
      introduce([first, second, ...yield* scriptedSentinels(1, next)])
      const theirs = [third, ...yield* scriptedSentinels(2, foreign)]
      introduce(theirs)
      third.monitor(foreign)
      third.restart()
      yield* Effect.andThen(untilHeard([third]), isKeptOut(1_000))
      for (const one of theirs) one.announce(old)
      yield* isKeptOut(forgettingMillis)
      for (const one of theirs) one.announce(foreign)
      for (let i = 0; i < 4; i++) {
        assert.strictEqual(yield* reconnect(next), "busy", "two holders")
        yield* isKeptOut(400)
      }
    }))

  test("R64: It follows a failover after ten rolling restarts as quickly as the first", () =>
    Effect.gen(function*() {
      const { first, next, old, others, reaches } = yield* settledAt("old")
      let pods = others
      const failOver = (to: RedisServer) =>
        Effect.gen(function*() {
          // The last failover can have overtaken a release, and no replication removes that lock here.
          if (to === old) yield* ask(old, (admin) => admin.flushall())
          for (const one of [first, ...pods]) one.announce(to)
          atMost("following a failover", (yield* timed(reaches(to === next ? /^busy$/ : /^granted$/)))[1], lookupMillis)
        })
      yield* failOver(next)
      for (let i = 0; i < 10; i++) {
        for (const pod of pods) Object.assign(pod, { isSilent: true }).cut()
        pods = yield* scriptedSentinels(2, next)
        introduce([first, ...pods])
        first.cut()
        yield* untilHeard(pods)
      }
      // Lookups take turns, so a single one could be lucky.
      for (const to of [old, next, old, next]) yield* failOver(to)
    }))

  test("R64: It opens few connections while a dead sentinel stays listed", () =>
    Effect.gen(function*() {
      const { first, second, third } = yield* settledAt("next")
      third.kill()
      yield* Effect.sleep(forgettingMillis)
      first.connections = second.connections = 0
      yield* Effect.sleep(10_000)
      assert.isAtMost(first.connections + second.connections, 8)
    }))

  test("R64: It believes sentinels that return with an unknown primary, if no other lives", () =>
    Effect.gen(function*() {
      const { all, next, old, others, staysRight } = yield* settledAt("old")
      for (const one of all) one.kill()
      yield* Effect.andThen(kill(old), Effect.sleep(forgettingMillis))
      for (const one of others) one.monitor(next)
      for (const one of others) one.restart()
      yield* staysRight
    }))

  test("R64: It believes sentinels that return with an unknown primary, if an outdated one lists them", () =>
    Effect.gen(function*() {
      const { next, others, reaches, staysRight } = yield* settledAt("old")
      for (const one of others) one.kill()
      for (const one of others) one.monitor(next)
      for (const one of others) one.restart()
      atMost("believing listed sentinels", (yield* timed(reaches(/^busy$/)))[1], 3_000)
      yield* staysRight
    }))

  test("R64: It ignores a sentinel that restarts outdated and without peers, while the others are away", () =>
    Effect.gen(function*() {
      const { all, first, isKeptOut, old, others, staysRight } = yield* settledAt("next")
      for (const one of all) one.kill()
      first.peers = []
      first.monitor(old)
      first.restart()
      yield* isKeptOut(3_000)
      introduce(all)
      for (const one of others) one.restart()
      yield* Effect.andThen(isKeptOut(2_000), staysRight)
    }))

  test("R64: It keeps sentinels that restart while SENTINEL RESET has emptied the list", () =>
    Effect.gen(function*() {
      const { all, first, firstDiesWithPrimary, others, staysRight } = yield* settledAt("old")
      first.peers = []
      for (const one of others) one.kill()
      yield* Effect.sleep(1_800)
      introduce(all)
      for (const one of others) one.restart()
      yield* untilHeard(others)
      yield* Effect.andThen(firstDiesWithPrimary, staysRight)
    }))

  test("R64: It starts while the first sentinel names a dead server", () =>
    Effect.gen(function*() {
      const { all, first, old } = yield* worldAt("next")
      yield* kill(old)
      first.monitor(old)
      yield* (yield* connect(all, Client)).staysRight
    }))

  test("R64: It recovers when one sentinel is dead, one names a dead server, and one is right", () =>
    Effect.gen(function*() {
      const { all, next, old, second, third } = yield* worldAt("old")
      third.kill()
      const { staysRight } = yield* connect(all, Client)
      yield* untilHeard([second])
      second.kill()
      second.monitor(next)
      second.restart()
      yield* untilHeard([second])
      yield* Effect.andThen(kill(old), staysRight)
    }))
})

describe.concurrent("a process that looks up the primary with its own client", () => {
  test("R64: It discovers sentinels that have met since its start, when it reconnects", () =>
    Effect.gen(function*() {
      const { all, first, firstDiesWithPrimary, old } = yield* worldAt("old")
      first.peers = []
      const { reconnect, staysRight } = yield* connect([first])
      yield* Effect.sleep(1_000)
      introduce(all)
      yield* Effect.andThen(reconnect(old), Effect.sleep(1_500))
      yield* Effect.andThen(firstDiesWithPrimary, staysRight)
    }))

  test("R64: It uses discovered sentinels without the failover detector", () =>
    Effect.gen(function*() {
      const { first, firstDiesWithPrimary } = yield* worldAt("old")
      const { staysRight } = yield* connect([first], undefined, { failoverDetector: false })
      yield* Effect.andThen(firstDiesWithPrimary, staysRight)
    }))

  test("R64: It finds the live sentinels behind twelve dead ones", () =>
    Effect.gen(function*() {
      const { all, first, firstDiesWithPrimary, old, others } = yield* worldAt("old")
      const dead = yield* scriptedSentinels(12, old)
      for (const one of dead) one.kill()
      introduce([...dead, ...all])
      const { staysRight } = yield* connect([first])
      yield* untilHeard(others)
      yield* Effect.andThen(firstDiesWithPrimary, staysRight)
    }))

  test("R64: It reconnects quickly although silent sentinels stay listed", () =>
    Effect.gen(function*() {
      const { all, first, next } = yield* worldAt("next")
      const { reconnect } = yield* connect([first])
      for (let i = 0; i < 3; i++) {
        all.push(...yield* scriptedSentinels(2, next))
        introduce(all)
        first.cut()
        yield* Effect.andThen(reconnect(next), untilHeard(all))
      }
      for (const one of all.slice(0, -2)) one.isSilent = true
      // A watch notices silence within a second and a half.
      yield* Effect.sleep(3_000)
      for (let i = 0; i < 5; i++) atMost("reconnecting", (yield* timed(reconnect(next)))[1], lookupMillis)
    }))
})
