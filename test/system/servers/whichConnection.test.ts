/** Which server and database the locks use when sentinels disagree, or when a duplicate differs from a lent client. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type { RedisOptions } from "ioredis"
import { Redis } from "ioredis"
import { Redis as Redis5 } from "ioredis5"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { atMost, clientOf, proxyTo, redis, serve, slack, test, timed } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { needsIoredis6 } from "./needsIoredis6.js"
import type { ScriptedSentinel } from "./scriptedSentinels.js"
import { host, name, scriptedSentinels } from "./scriptedSentinels.js"
import { ask } from "./topologies.js"

// SAFETY: the library uses only the API that ioredis 5 and 6 have in common.
const clients = [["ioredis 5", Redis5 as unknown as typeof Redis], ["ioredis 6", Redis]] as const

const open = (Client: typeof Redis, options: Omit<RedisOptions, "replyMapping">) =>
  Effect.acquireRelease(
    Effect.sync(() => new Client({ host, ...options }).on("error", () => {})),
    (client) => Effect.sync(() => client.disconnect())
  )

/** Holds the key where the locks belong, so a process is granted it only in the wrong place. */
const holdAt = (url: string) => Effect.flatMap(serve(url, { ttl: 60_000 }), ({ dlock }) => dlock.lock("k"))

const start = (commands: Layer.Layer<RedisLayer.Redis, unknown>) =>
  Effect.gen(function*() {
    // A grace would hide a request at the wrong server.
    const layer = Dlock.layerOptions({ commandTimeout: 1_000, graceAfterRestart: 0 }).pipe(
      Layer.provide(PubSubLayer.layer)
    )
    const dlock = Context.get(yield* Layer.build(Layer.provide(layer, commands)), Dlock.Dlock)
    const attempt = () =>
      Effect.runPromise(dlock.withLockIfAvailable(Effect.void, "k"))
        .then((result) => Option.isSome(result) ? "granted" : "busy", String)
    const reaches = (expected: string) => until(attempt, (found) => found === expected, 6_000)
    /** Fails on any grant, for longer than it takes to change connections. */
    const isKeptOut = Effect.gen(function*() {
      for (const end = performance.now() + 1_200; performance.now() < end; yield* Effect.sleep(10)) {
        assert.notStrictEqual(yield* Effect.promise(attempt), "granted", "two holders")
      }
    })
    const answer = until(attempt, (found) => /^(busy|granted)$/.test(found), 8_000)
    return { answer, attempt, reaches, isKeptOut, staysRight: Effect.andThen(isKeptOut, reaches("busy")) }
  })

const through = (sentinels: ReadonlyArray<ScriptedSentinel>) => ({
  name,
  sentinels: sentinels.map(({ port }) => ({ host, port }))
})

/** Both servers accept writes throughout, as a former primary does until it is demoted. */
const worldOf = (count: number) =>
  Effect.gen(function*() {
    const [old, next] = [yield* redis, yield* redis]
    yield* holdAt(next.url)
    const sentinels = yield* scriptedSentinels(count, old)
    return { old, next, sentinels, first: sentinels[0]!, others: sentinels.slice(1) }
  })

/** The connections for commands and for messages each ask. */
const untilHeard = (sentinels: ReadonlyArray<ScriptedSentinel>) =>
  until(() => sentinels.every(({ answers }) => answers >= 2), undefined, 10_000)

describe.each([["its own client", undefined], ...clients] as const)("a process on Sentinel with %s", (_, Client) => {
  const connect = (sentinels: ReadonlyArray<ScriptedSentinel>) =>
    Client === undefined
      ? start(RedisLayer.layerSentinel(through(sentinels)))
      : Effect.flatMap(open(Client, through(sentinels)), (client) => start(RedisLayer.layerClient(client)))

  for (const when of ["before", "after"]) {
    for (const then of ["stays connected", "must reconnect"]) {
      test(`R64: It ignores a sentinel that returns outdated, if it started ${when} the failover and ${then}`, () =>
        Effect.gen(function*() {
          const { first, next, others, sentinels } = yield* worldOf(3)
          const failOver = () => {
            first.kill()
            for (const sentinel of others) sentinel.announce(next)
          }
          if (when === "after") failOver()
          const { answer, reaches, staysRight } = yield* connect(sentinels)
          yield* untilHeard(others)
          if (when === "before") failOver()
          yield* reaches("busy")
          first.restart()
          yield* untilHeard([first])
          // ioredis takes the sentinels in turn, so one of these lookups begins with the outdated one.
          for (const _ of then === "must reconnect" ? sentinels : []) {
            yield* ask(next, (admin) => admin.client("KILL", "TYPE", "NORMAL"))
            assert.strictEqual(yield* answer, "busy", "two holders")
          }
          yield* staysRight
        }))
    }
  }

  for (const [count, index] of [[1, 0], [3, 0], [3, 2]] as const) {
    test(`R64: It follows a failover within two seconds that only sentinel ${index + 1} of ${count} announces`, () =>
      Effect.gen(function*() {
        const { next, sentinels } = yield* worldOf(count)
        const { reaches, staysRight } = yield* connect(sentinels)
        yield* Effect.andThen(reaches("granted"), untilHeard(sentinels))
        sentinels[index]!.announce(next)
        atMost("following one announcement", (yield* timed(reaches("busy")))[1], 2_000 + slack)
        yield* staysRight
      }))
  }

  test("R64: It recovers when an operator gives the sentinels another primary", () =>
    Effect.gen(function*() {
      const { next, old, sentinels } = yield* worldOf(3)
      const { reaches } = yield* connect(sentinels)
      yield* Effect.andThen(reaches("granted"), untilHeard(sentinels))
      yield* Effect.promise(() => old.kill())
      for (const sentinel of sentinels) sentinel.monitor(next)
      yield* reaches("busy")
    }))

  test("R64: It stays connected when later sentinels spell the primary differently", () =>
    Effect.gen(function*() {
      const { first, next, others, sentinels } = yield* worldOf(3)
      const proxy = yield* proxyTo(next)
      for (const sentinel of sentinels) sentinel.monitor(proxy)
      for (const sentinel of others) Object.assign(sentinel, { primaryHost: "localhost" }).kill()
      const { reaches, staysRight } = yield* connect(sentinels)
      // Each connection has one lookup and one watch.
      yield* Effect.andThen(reaches("busy"), until(() => first.answers >= 4))
      for (const sentinel of others) sentinel.restart()
      yield* Effect.andThen(untilHeard(others), staysRight)
      assert.strictEqual(proxy.totalConnections(), 2)
    }))

  test("R64: It recovers when its only listed sentinel dies with the primary", () =>
    Effect.gen(function*() {
      const { first, next, old, others } = yield* worldOf(3)
      const { reaches } = yield* connect([first])
      yield* Effect.andThen(reaches("granted"), untilHeard(others))
      first.kill()
      yield* Effect.promise(() => old.kill())
      for (const sentinel of others) sentinel.announce(next)
      yield* reaches("busy")
    }))
})

describe.each(clients)("a lent client of %s", (_, Client) => {
  for (const step of ["connect", "log in"]) {
    test(`R53: The locks return to it after a brief READONLY, if a duplicate cannot ${step}`, () =>
      Effect.gen(function*() {
        const server = yield* redis
        const [admin, proxy, nowhere] = [yield* clientOf(server.url), yield* proxyTo(server), yield* proxyTo(server)]
        nowhere.refuse()
        const client = yield* open(Client, { port: proxy.port })
        const { attempt, reaches } = yield* start(RedisLayer.layerClient(client))
        yield* reaches("granted")
        yield* Effect.promise(async () => {
          if (step === "connect") proxy.refuse()
          else await admin.config("SET", "requirepass", "secret").then(() => client.auth("secret"))
          await admin.replicaof(host, nowhere.port)
          assert.notStrictEqual(await attempt(), "granted")
          await admin.replicaof("NO", "ONE")
          await client.set("own", "works")
        })
        yield* reaches("granted")
      }))
  }

  for (const duplicate of ["works", "cannot connect"]) {
    test(`R53: The locks do not return to it at a former primary, while the duplicate ${duplicate}`, () =>
      Effect.gen(function*() {
        const { next, old, others, sentinels } = yield* worldOf(3)
        const proxy = yield* proxyTo(next)
        const client = yield* open(Client, through(sentinels))
        const { isKeptOut, reaches } = yield* start(RedisLayer.layerClient(client))
        yield* Effect.andThen(reaches("granted"), untilHeard(others))
        for (const sentinel of sentinels) sentinel.announce(proxy)
        yield* reaches("busy")
        proxy.refuse()
        if (duplicate === "cannot connect") proxy.killAll()
        yield* isKeptOut
        assert.strictEqual(client.stream.remotePort, old.port)
        if (duplicate === "cannot connect") proxy.accept()
        yield* reaches("busy")
      }))
  }

  for (const how of ["a raw SELECT", "`select` where Redis hides it"]) {
    test(`R53: Its duplicate uses the database chosen by ${how}`, () =>
      Effect.gen(function*() {
        const server = yield* redis
        yield* holdAt(`${server.url}/3`)
        const client = yield* open(Client, { port: server.port, enableReadyCheck: false })
        if (how.includes("hides")) {
          yield* Effect.promise(() => client.select(3).then(() => client.acl("SETUSER", "default", "-info", "-client")))
        } else yield* Effect.promise(() => client.call("SELECT", 3))
        const { answer, reaches } = yield* start(RedisLayer.layerClient(client))
        yield* reaches("busy")
        client.blpop("jobs", 0).catch(() => {})
        assert.strictEqual(yield* answer, "busy")
      }))
  }
})

test("R53: A later raw SELECT, which ioredis 6 records, stops the locks", (context) =>
  Effect.gen(function*() {
    needsIoredis6(context, "to record a raw SELECT")
    const client = yield* open(Redis, { port: (yield* redis).port })
    const { attempt, reaches } = yield* start(RedisLayer.layerClient(client))
    yield* reaches("granted")
    yield* Effect.promise(() => client.call("SELECT", 3))
    assert.match(yield* Effect.promise(attempt), /BackendError.*database/)
  }))

test("R64: Dead sentinels outvote the last one only for a while", () =>
  Effect.gen(function*() {
    const { first, next, sentinels } = yield* worldOf(3)
    const { attempt, reaches } = yield* start(RedisLayer.layerSentinel(through(sentinels)))
    yield* Effect.andThen(reaches("granted"), untilHeard(sentinels))
    const killedAt = performance.now()
    for (const sentinel of sentinels) sentinel.kill()
    first.monitor(next)
    first.restart()
    yield* until(attempt, (found) => found === "busy", 20_000)
    assert.isAbove(performance.now() - killedAt, 9_000)
  }))
