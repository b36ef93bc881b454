/** R91 (previews) on each topology, with the documented permissions, and with lost and foreign messages. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock } from "../../../src/index.js"
import { documentedRules, refusedBy } from "../../support/everything.js"
import { clientOf, nothingUnhandled, proxyTo, redis, redisWith, serve, test, unexpected } from "../../support/faults.js"
import { longLimit } from "../../support/longLimit.js"
import { longTtl } from "../../support/longTtl.js"
import { until } from "../../support/until.js"
import { makeFeed, watch } from "../../support/viewers.js"
import { ask, replicated } from "../servers/topologies.js"
import { topologies } from "./everyTopology.js"

const patient = { commandTimeout: longLimit }

/** Starts a stream whose first part a viewer in each process has seen. */
const share = (leader: Dlock.Service, follower: Dlock.Service, ttl: Duration.Input = longTtl) =>
  Effect.gen(function*() {
    for (const dlock of [leader, follower]) {
      yield* until(() => Effect.runPromise(dlock.health), ({ isSubscribed }) => isSubscribed)
    }
    const { give, source } = yield* makeFeed
    const own = yield* watch(leader, source, { ttl })
    yield* Effect.andThen(give("one"), own.has(1))
    const other = yield* watch(follower, source, { ttl })
    yield* other.has(1)
    const endsWith = (...parts: ReadonlyArray<string>) =>
      Effect.gen(function*() {
        yield* give("end")
        for (const viewer of [own, other]) assert.deepStrictEqual(yield* viewer.all, [...parts, "end"])
      })
    return { give, other, endsWith }
  })

const showsLiveParts = <E>(layer: Layer.Layer<Dlock.Dlock, E>) =>
  Effect.gen(function*() {
    const start = Effect.map(Layer.build(Layer.fresh(layer)), Context.get(Dlock.Dlock))
    const { endsWith, give, other } = yield* share(yield* start, yield* start)
    yield* Effect.all([give("two"), other.has(2), endsWith("one", "two")])
  })

describe("a shared stream", () => {
  for (const name of ["Sentinel", "a cluster", "a quorum"] as const) {
    test(`G121: Another process gets the parts as they come on ${name}`, () =>
      Effect.gen(function*() {
        yield* showsLiveParts(yield* topologies[name])
      }))
  }

  test("G121: Live parts need only the documented permissions", () =>
    Effect.gen(function*() {
      const server = yield* redisWith({ args: ["--user", "app", "on", ...yield* documentedRules] })
      yield* showsLiveParts(Dlock.layerRedis({ url: `redis://app:secret@127.0.0.1:${server.port}` }))
      assert.isEmpty(yield* ask(server, refusedBy))
    }))

  test("R68, R91: A replica gets no copy of a large page", () =>
    Effect.gen(function*() {
      const { primary } = yield* replicated()
      const start = Effect.map(serve(primary.url, patient), ({ dlock }) => dlock)
      const { give, other } = yield* share(yield* start, yield* start)
      const sent = ask(primary, async (admin) => Number(/master_repl_offset:(\d+)/.exec(await admin.info())?.[1]))
      const before = yield* sent
      yield* Effect.andThen(give("x".repeat(100_000)), other.has(2))
      assert.isBelow((yield* sent) - before, 50_000)
    }))

  for (const repair of ["part", "refresh", "outcome"] as const) {
    test(`R91: The next ${repair} makes up for a lost part`, () =>
      Effect.gen(function*() {
        const { url } = yield* redis
        const [admin, { dlock: a }] = [yield* clientOf(url), yield* serve(url, patient)]
        const { dlock: b } = yield* serve(url, patient)
        const { endsWith, give, other } = yield* share(a, b, repair === "refresh" ? 3_000 : longTtl)
        // Unlike a broken connection, this loses the message without anyone noticing.
        yield* Effect.promise(() => admin.acl("SETUSER", "default", "-publish"))
        yield* Effect.andThen(give("two"), until(async () => (await refusedBy(admin)).length > 0))
        yield* Effect.promise(() => admin.acl("SETUSER", "default", "+publish"))
        if (repair === "refresh") yield* other.has(2)
        yield* give("three")
        if (repair === "part") yield* other.has(3)
        yield* endsWith("one", "two", "three")
      }))
  }

  test("R91: A viewer whose messages never arrive gets all parts with the outcome", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const { dlock: a } = yield* serve(server.url, patient)
      const { dlock: b } = yield* serve(server.url, { ...patient, messagesUrl: proxy.url })
      const { endsWith, give } = yield* share(a, b, 3_000)
      proxy.stall()
      yield* Effect.andThen(give("two"), endsWith("one", "two"))
    }))

  test("G21: A malformed page, or one without the receiver's token, changes nothing", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { url } = yield* redis
      const [admin, { dlock: a }] = [yield* clientOf(url), yield* serve(url, patient)]
      const { endsWith, give, other } = yield* share(a, (yield* serve(url, patient)).dlock)
      const leader = yield* Effect.promise(() => admin.hget("dlock:flight:{id}:state", "#leader"))
      const page = (...tokens: ReadonlyArray<unknown>) =>
        `${JSON.stringify({ v: 1, relayed: tokens })}\n1\n["success",["foreign"]]`
      const [foreign, malformed] = [[page("nobody", leader), page("__proto__", leader)], [page(leader), page(1, 2)]]
      const before = yield* unexpected
      for (const inbox of yield* Effect.promise(() => admin.pubsub("CHANNELS", "*"))) {
        for (const message of [...foreign, ...malformed]) {
          yield* Effect.promise(() => admin.publish(String(inbox), message))
        }
      }
      yield* until(
        () => Effect.runPromise(unexpected),
        (now) => now.malformed >= before.malformed + 2 * malformed.length
      )
      yield* Effect.all([give("two"), other.has(2), endsWith("one", "two")])
    }))
})
