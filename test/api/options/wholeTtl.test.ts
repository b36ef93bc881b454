/** G107: how much of its ttl a holder has, however it got the lock. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { randomUUID } from "node:crypto"
import { Dlock, Singleton } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import { Inbox } from "../../../src/internal/port/inbox.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import * as QuorumStore from "../../../src/internal/quorum/quorumStore.js"
import * as Replicas from "../../../src/internal/redis/leases/replicas.js"
import * as Assembly from "../../../src/internal/service.js"
import { settleFibers } from "../../internal/lease/fakeStore.js"
import { longLimit } from "../../support/longLimit.js"
import { redisUrl } from "../../support/needs.js"
import { plainCron } from "../../support/plainCron.js"
import { newKey, untilWaiting } from "../../support/processes.js"
import { serve } from "../../support/services.js"
import { wrapStore } from "../../support/wrapStore.js"

type Step<A = unknown> = Effect.Effect<A, unknown, Scope.Scope>

const memory = Effect.map(Memory.makeServer(), (server) => Effect.suspend(() => server.connect(randomUUID())))

/** Each starts its servers, and returns how a process connects to them. */
const topologies: Record<string, Effect.Effect<Step<Stores>>> = {
  memory,
  replicas: Effect.map(
    memory,
    Effect.map((store) => Replicas.make(store, { confirm: () => Effect.void }, ({ key }) => key))
  ),
  quorum: Effect.map(
    Effect.all([memory, memory, memory]),
    (servers) =>
      Effect.flatMap(Effect.all(servers), (stores) =>
        QuorumStore.make({
          members: stores.map((store, i) => ({ name: `${i}`, id: () => `${i}`, isOpen: () => true, store })),
          commandTimeout: Duration.seconds(5),
          whyNotIndependent: () => undefined
        }))
  )
}

interface Scene {
  readonly other: Dlock.Service
  readonly dlock: Dlock.Service
  readonly ttl: number
  /** Starts a process, whose store can differ. */
  readonly start: (change?: (store: Stores) => Partial<Stores>) => Step<Dlock.Service>
  /** Samples the time that is left, from now on for one ttl. */
  readonly job: (lease: { readonly remaining: Effect.Effect<Duration.Duration, unknown> }) => Effect.Effect<void>
}

/** Holds until just before a waiter's first heartbeat, when its grant is shortest. */
const behind = (held: Step, waiter: Step): Step =>
  Effect.all([Effect.scoped(Effect.andThen(held, Effect.sleep(3_300))), Effect.delay(waiter, 1)], { concurrency: 2 })

/** The lease as the store knows it. */
const stored = (dlock: Dlock.Service, key: string) => ({
  remaining: Effect.map(dlock.inspect(key), ({ holders }) => holders[0]!.remaining)
})

const ways: Record<string, (scene: Scene) => Step> = {
  "a free lock": ({ dlock, job }) => dlock.withLock(job, "k"),
  "a message": ({ dlock, job, other }) => behind(other.lock("k"), dlock.withLock(job, "k")),
  "a heartbeat that finds the grant": ({ job, other, start }) =>
    Effect.flatMap(start(() => ({ inbox: new Inbox() })), (deaf) => behind(other.lock("k"), deaf.withLock(job, "k"))),
  "a heartbeat that finds the holder dead": ({ dlock, job, start }) =>
    Effect.gen(function*() {
      const dead = yield* start((store) => ({ leave: () => store.leave([]) }))
      yield* dead.lock("k", { ttl: 2_000, renew: false })
      yield* dlock.withLock(job, "k")
    }),
  "the first key of a multi": ({ dlock, job, other }) => behind(other.lock("a"), dlock.withMulti(job, ["a", "b"])),
  "the last key of a multi": ({ dlock, job, other }) => behind(other.lock("b"), dlock.withMulti(job, ["a", "b"])),
  "a reader": ({ dlock, job }) => Effect.flatMap(dlock.readWriteLock("k"), (it) => behind(it.write, it.withRead(job))),
  "a writer": ({ dlock, job }) => Effect.flatMap(dlock.readWriteLock("k"), (it) => behind(it.read, it.withWrite(job))),
  "a downgrade just before a renewal": ({ dlock, job, ttl }) =>
    Effect.flatMap(
      dlock.readWriteLock("k"),
      (it) => it.withWrite((lock) => Effect.andThen(Effect.delay(lock.downgrade, 0.3 * ttl), job(lock)))
    ),
  "a short extension just before a renewal": ({ dlock, job, ttl }) =>
    dlock.withLock((lock) => Effect.andThen(Effect.delay(lock.extend(1_000), 0.3 * ttl), job(lock)), "k"),
  "a leader": ({ dlock, job, other }) => behind(other.lock("k"), dlock.singleton("k", job(stored(other, "k")))),
  "a cron job": ({ dlock, job, other }) =>
    Effect.provide(
      Layer.build(Singleton.cron("k", "5 0 0 * * *", job(stored(other, "k")), plainCron)),
      Context.make(Dlock.Dlock, dlock)
    ),
  "a follower that takes over": ({ dlock, job, other, start }) => {
    const leads = Effect.tap(start(), (closing) => Effect.forkScoped(closing.fanout("id", Effect.never)))
    const remaining = Effect.map(other.inspect("id", "flight"), ({ leader }) => leader!.remaining)
    return behind(leads, dlock.fanout("id", job({ remaining })))
  }
}

/** A quorum supports neither permits nor tickets, and only its members see a repeated request. */
const withoutQuorum: typeof ways = {
  "permits": ({ dlock, job }) =>
    Effect.flatMap(dlock.semaphore("k", { permits: 3 }), (it) => behind(it.take(2), it.withPermits(2)(job))),
  "an old ticket": ({ dlock, job, other, ttl }) =>
    Effect.gen(function*() {
      const ticket = yield* (yield* other.lock("k")).handOver
      yield* job(yield* Effect.delay(dlock.adopt(ticket), 0.9 * ttl))
    }),
  "a repeated acquire that finds the holder dead": ({ job, start }) =>
    Effect.gen(function*() {
      const dead = yield* start((store) => ({ leave: () => store.leave([]) }))
      const twice = yield* start(({ acquire }) => ({
        acquire: (request) => Effect.andThen(acquire(request), Effect.delay(acquire(request), 200))
      }))
      yield* dead.lock("k", { ttl: 100, renew: false })
      yield* twice.withLock(job, "k")
    })
}

const samples = 15

/** The least time that the job had left. */
const leastLeft = (topology: Effect.Effect<Step<Stores>>, way: (scene: Scene) => Step, ttl: number) =>
  Effect.gen(function*() {
    const connect = yield* topology
    const start: Scene["start"] = (change) =>
      Effect.flatMap(connect, (store) => {
        const copy = { ...store, ...wrapStore(store, (command) => command) }
        return Assembly.make({ ...copy, ...change?.(copy) }, { ttl })
      })
    const left: Array<number> = []
    const job: Scene["job"] = ({ remaining }) =>
      Effect.gen(function*() {
        while (left.push(Duration.toMillis(yield* Effect.orDie(remaining))) < samples) {
          yield* Effect.sleep(Math.round(ttl / samples))
        }
      })
    const [dlock, other] = [yield* start(), yield* start()]
    const fiber = yield* Effect.forkScoped(way({ dlock, job, other, start, ttl }))
    for (let steps = 0; left.length < samples && steps < 12; steps++) {
      yield* Effect.andThen(settleFibers, TestClock.adjust(ttl / 4))
    }
    assert.lengthOf(left, samples)
    yield* Fiber.join(fiber)
    return Math.min(...left)
  })

describe.each(Object.entries(topologies))(
  "G107: On %s, a holder always has two thirds of its ttl",
  (name, topology) => {
    for (const [how, way] of Object.entries(name === "quorum" ? ways : { ...ways, ...withoutQuorum })) {
      for (const ttl of [10_000, 11_000, 300_000]) {
        it.effect(`of ${ttl} ms: ${how}`, () =>
          Effect.map(leastLeft(topology, way, ttl), (left) => assert.isAtLeast(left, ttl * 2 / 3 - ttl / 100 - 3)))
      }
    }
  }
)

for (const [ttl, refreshes] of [[10_000, 0], [10_001, 2], [60_000.5, 2]] as const) {
  it.effect(`R14: With a ttl of ${ttl} ms, a handoff to 64 readers takes ${refreshes} refreshes, and no timer`, () =>
    Effect.gen(function*() {
      const store = yield* Effect.flatten(memory)
      let sent = 0
      const refresh: Stores["refresh"] = (request) => Effect.andThen(Effect.sync(() => sent++), store.refresh(request))
      const dlock = yield* Assembly.make({ ...store, refresh }, { ttl })
      const shared = yield* dlock.readWriteLock("k")
      const writer = yield* Effect.forkChild(shared.withWrite(Effect.never))
      yield* settleFibers
      const readers = yield* Effect.replicateEffect(Effect.forkChild(shared.withRead(Effect.void)), 64)
      yield* untilWaiting(dlock, "k", 64, "readWriteLock")
      yield* Fiber.interrupt(writer)
      yield* Effect.forEach(readers, Fiber.join)
      assert.strictEqual(sent, refreshes)
    }))
}

it.live("G107: Redis has the whole ttl of a former waiter when its job begins", () =>
  Effect.gen(function*() {
    const process = serve(redisUrl(), { ttl: "5 minutes", commandTimeout: longLimit })
    const [key, { dlock }, { dlock: other }] = [yield* newKey, yield* process, yield* process]
    const lock = yield* other.lock(key)
    const waiter = yield* Effect.forkChild(dlock.withLock(stored(other, key).remaining, key))
    yield* untilWaiting(other, key, 1)
    yield* lock.release
    assert.isAbove(Duration.toMillis(yield* Fiber.join(waiter)), 200_000)
  }))
