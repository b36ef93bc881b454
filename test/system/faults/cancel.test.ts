/** R90 (cancellations) on each topology, and with lost messages, a frozen process and a restart of Redis. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { Dlock } from "../../../src/index.js"
import { makeJob } from "../../api/fanout/sharing.suite.js"
import { flightKeysOf } from "../../store/backends.js"
import { clientOf, is, proxyTo, redis, serve, test, workerOf } from "../../support/faults.js"
import { longLimit } from "../../support/longLimit.js"
import { longTtl } from "../../support/longTtl.js"
import { until } from "../../support/until.js"
import { topologies } from "./everyTopology.js"

const patient = { commandTimeout: longLimit }

const inspect = (dlock: Dlock.Service) => () => Effect.runPromise(dlock.inspect("id", "flight"))

/** Starts a job that never ends, with a caller in each process. Returns the check that both are cancelled. */
const share = (leader: Dlock.Service, follower: Dlock.Service, ttl: Duration.Input = longTtl) =>
  Effect.gen(function*() {
    const job = makeJob<string>()
    const call = (dlock: Dlock.Service) => Effect.forkChild(Effect.flip(dlock.fanout("id", job.effect, { ttl })))
    const callers = [yield* call(leader)]
    yield* job.started
    callers.push(yield* call(follower))
    yield* until(inspect(leader), ({ followers }) => followers === 1)
    return Effect.gen(function*() {
      for (const caller of callers) assert.strictEqual((yield* Fiber.join(caller)).reason, "Cancelled")
      yield* until(() => job.interrupted() === 1)
      assert.strictEqual(job.runs(), 1)
      assert.strictEqual(yield* follower.fanout("id", Effect.succeed("new")), "new")
    })
  })

describe("cancel", () => {
  for (const name of ["Sentinel", "a cluster", "a quorum"] as const) {
    test(`G120: A third process cancels a shared job on ${name}`, () =>
      Effect.gen(function*() {
        const layer = yield* topologies[name]
        const start = Effect.map(Layer.build(Layer.fresh(layer)), Context.get(Dlock.Dlock))
        const [a, b, c] = yield* Effect.all([start, start, start])
        const areCancelled = yield* share(a, b)
        assert.isTrue(yield* c.cancel("id"))
        yield* areCancelled
        assert.isFalse(yield* c.cancel("other"))
      }))
  }

  test("G120: A quorum with a member down cancels a job, and does not claim that there was none", () =>
    Effect.gen(function*() {
      const [first, second, down] = yield* Effect.all([redis, redis, redis], { concurrency: 3 })
      const start = serve(first.url, { ...patient, quorum: [first.url, second.url, down.url] })
      const [{ dlock: a }, { dlock: b }] = yield* Effect.all([start, start])
      yield* Effect.promise(() => down.kill())
      const areCancelled = yield* share(a, b)
      assert.isTrue(yield* b.cancel("id"))
      yield* areCancelled
      assert.deepInclude(yield* Effect.flip(b.cancel("other")), { reason: "Unreachable", outcome: "Unknown" })
    }))

  test("G120: Processes whose messages are lost learn of a cancellation with their next refresh", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const start = serve(server.url, { ...patient, messagesUrl: proxy.url })
      const [{ dlock: a }, { dlock: b }, { dlock: c }] = yield* Effect.all([start, start, serve(server.url, patient)])
      const areCancelled = yield* share(a, b, 3_000)
      proxy.stall()
      assert.isTrue(yield* c.cancel("id"))
      yield* areCancelled
    }))

  test("G120: A cancellation outlasts a restart of Redis that keeps its data", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const start = serve(proxy.url, patient)
      const [{ dlock: a }, { dlock: b }, { dlock: c }] = yield* Effect.all([start, start, serve(server.url, patient)])
      const areCancelled = yield* share(a, b)
      proxy.refuse()
      proxy.killAll()
      assert.isTrue(yield* c.cancel("id"))
      yield* Effect.promise(() => server.restart({ keepData: true }))
      proxy.accept()
      yield* areCancelled
    }))

  test("G120: A job that has gone on through a restart of an empty Redis can be cancelled", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const [{ dlock: a }, { dlock: b }] = yield* Effect.all([serve(server.url, patient), serve(server.url, patient)])
      const job = makeJob<string>()
      const caller = yield* Effect.forkChild(Effect.flip(a.fanout("id", job.effect, { ttl: 3_000 })))
      yield* job.started
      yield* Effect.promise(() => server.restart())
      yield* until(inspect(b), ({ leader }) => leader !== undefined)
      assert.isTrue(yield* b.cancel("id"))
      assert.strictEqual((yield* Fiber.join(caller)).reason, "Cancelled")
    }))

  for (const [millis, end] of [[5_000, "restarted"], [500, "Cancelled"]] as const) {
    test(`G120: If Redis loses a call, and brings back a cancellation from ${millis} ms before it, the call is ${end}`, () =>
      Effect.gen(function*() {
        const server = yield* redis
        const [{ dlock: a }, { dlock: b }] = yield* Effect.all([serve(server.url, patient), serve(server.url, patient)])
        const [admin, areCancelled] = [yield* clientOf(server.url), yield* share(a, b)]
        yield* b.cancel("id")
        const [state] = flightKeysOf("id", "dlock")
        const [snapshot, mark] = yield* Effect.promise(() =>
          Promise.all([admin.dumpBuffer(state), admin.hget(state, "#cancelled")])
        )
        yield* areCancelled
        const [job, runs] = [makeJob<string>(), [Effect.never, Effect.succeed("restarted")]]
        const call = a.fanout("id", Effect.suspend(() => Effect.race(job.effect, runs.shift()!)), { ttl: longTtl })
        const later = yield* Effect.forkChild(
          Effect.catchTag(call, "FanoutError", ({ reason }) => Effect.succeed(reason))
        )
        const calledAt = Date.now()
        yield* job.started
        yield* Effect.promise(async () => {
          await admin.restore(state, 60_000, snapshot, "REPLACE")
          await admin.hset(state, "#cancelled", mark!.replace(/^\d+/, String(calledAt - millis)))
          await server.restart({ keepData: true })
        })
        assert.strictEqual(yield* Fiber.join(later), end)
      }))
  }

  test("R90: A long prefix leaves the hash of a flight compact, and its leader can be cancelled", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const [prefix, admin] = ["a-rather-long-prefix-of-an-application", yield* clientOf(url)]
      const start = serve(url, { ...patient, prefix, metadata: "host" })
      const [{ dlock: a }, { dlock: b }] = yield* Effect.all([start, start])
      const job = makeJob<string>()
      const caller = yield* Effect.forkChild(Effect.flip(a.fanout("id", job.effect, { ttl: longTtl })))
      yield* job.started
      assert.notStrictEqual(
        yield* Effect.promise(() => admin.object("ENCODING", `${prefix}:flight:{id}:state`)),
        "hashtable"
      )
      yield* until(() => Effect.runPromise(a.health), ({ isSubscribed }) => isSubscribed)
      yield* b.cancel("id")
      assert.strictEqual((yield* Effect.timeout(Fiber.join(caller), "5 seconds")).reason, "Cancelled")
    }))

  test("G120: A leader that was frozen beyond its lease does not run a cancelled job again", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { dlock } = yield* serve(url, patient)
      const admin = yield* clientOf(url)
      const leader = yield* workerOf("leadToFailure", { url, key: "id" })
      yield* Effect.promise(() => leader.next(is("leads")))
      leader.freeze()
      const ends = Number(yield* Effect.promise(() => admin.hget("dlock:flight:{id}:state", "#ends")))
      assert.isTrue(yield* dlock.cancel("id"))
      assert.strictEqual(yield* dlock.fanout("id", Effect.succeed("new")), "new")
      yield* until(() => Date.now() > ends)
      leader.thaw()
      yield* Effect.promise(() => leader.next(is("Cancelled")))
      assert.lengthOf(leader.messages.filter(is("leads")), 1)
    }))
})
