/** Counts what the library needs from Redis and from its process. `npm run bench` measures time. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Redis } from "ioredis"
import { Socket } from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { vi } from "vitest"
import type { Singleton } from "../../../src/index.js"
import { Dlock } from "../../../src/index.js"
import type { RedisServer } from "../../support/redisServer.js"
import { startRedis } from "../../support/redisServer.js"
import { commandCounts, countCommands } from "../../support/redisSpy.js"
import { waitFor } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import { watchAsked, withoutHeartbeats } from "./asked.js"
import type { HolderOptions, HolderReport } from "./holder.js"

let server: RedisServer
let admin: Redis

beforeAll(async () => {
  server = await startRedis()
  admin = new Redis(server.url)
})

afterAll(async () => {
  admin.disconnect()
  await server.stop()
})

type Service = ManagedRuntime.ManagedRuntime<Dlock.Dlock, unknown>

const waitingFor = (service: Service, key: string, kind?: Dlock.Kind): Promise<number> =>
  service.runPromise(Effect.map(Dlock.inspect(key, kind), ({ waiting }) => waiting))

const times = (count: number): ReadonlyArray<undefined> => Array.from({ length: count }, () => undefined)

/** Services with connections of their own, as several processes would have them. */
const withServices = async (count: number, use: (services: ReadonlyArray<Service>) => Promise<void>) => {
  const services = Array.from(
    { length: count },
    (): Service => ManagedRuntime.make(Dlock.layerRedis({ url: server.url }))
  )
  try {
    // After the first use the connections are open, and the server's clock is known.
    for (const service of services) {
      await service.runPromise(Dlock.withLock(Effect.void, "first use"))
      await waitingFor(service, "first use")
    }
    await waitFor(async () => (await admin.pubsub("CHANNELS")).length === count, 20_000)
    await use(services)
  } finally {
    await Promise.all(services.map((service) => service.dispose()))
  }
}

describe("a free lock", () => {
  const ways: Record<string, Effect.Effect<unknown, unknown, Dlock.Dlock>> = {
    once: Effect.scoped(Dlock.once("free")),
    lock: Effect.scoped(Dlock.lock("free")),
    withLock: Dlock.withLock(Effect.void, "free")
  }
  for (const [name, way] of Object.entries(ways)) {
    it(`A free lock costs one command to acquire and one to release: ${name}`, () =>
      withServices(1, async ([service]) => {
        const { asked } = await watchAsked(server.url, () => service!.runPromise(Effect.repeat(way, { times: 99 })))
        assert.deepStrictEqual(asked, { acquire: 100, leave: 100 })
      }))
  }
})

describe("64 fibers that repeatedly acquire free locks", () => {
  it("Concurrent fibers send many commands in one socket write", () =>
    withServices(1, async ([service]) => {
      const cycles = Effect.forEach(times(64), (_, i) =>
        Effect.repeat(Effect.scoped(Dlock.once(`free ${i}`)), { times: 49 }), {
        concurrency: "unbounded",
        discard: true
      })
      await service!.runPromise(cycles)
      // `_write` sends one chunk. `_writev` sends several, which is how buffered commands go out.
      const writes = [vi.spyOn(Socket.prototype, "_write"), vi.spyOn(Socket.prototype, "_writev")]
      await service!.runPromise(cycles)
      const count = writes.reduce((sum, { mock }) =>
        sum + mock.calls.length, 0)
      writes.forEach((spy) =>
        spy.mockRestore()
      )
      assert.isBelow(count, 2 * 64 * 50 / 8)
    }))
})

describe("a singleton with hold", () => {
  const ways = [
    ["that its lease lasts for", { hold: 200 }, { acquire: 1, leave: 1, settle: 1 }],
    ["longer than its ttl", { ttl: 150, hold: 300 }, { acquire: 1, refresh: 1, leave: 1, settle: 1 }]
  ] as const
  for (const [name, options, expected] of ways) {
    it(`\`hold\` costs one command when it ends, and one more if it outlasts the lease: a hold ${name}`, () =>
      withServices(1, async ([service]) => {
        const runAndHold = async (key: string, holding: Singleton.Options) => {
          await service!.runPromise(Dlock.singleton(key, Effect.void, holding))
          await waitFor(() =>
            service!.runPromise(Effect.map(Dlock.inspect(key), ({ holders }) => holders.length === 0))
          )
          await sleep(100)
        }
        // Redis has all scripts after that.
        await runAndHold("first use", { ttl: 100, hold: 150 })
        const { asked } = await watchAsked(server.url, () => runAndHold(name, options))
        const { inspect: _inspect, ...rest } = asked
        assert.deepStrictEqual(rest, expected)
      }))
  }
})

it("`available` is one command, however many hold and wait", () =>
  withServices(1, ([service]) =>
    service!.runPromise(Effect.scoped(Effect.gen(function*() {
      const semaphore = yield* Dlock.semaphore("crowded", { permits: 120 })
      yield* Effect.forEach(times(240), () => Effect.forkScoped(semaphore.withPermits(1)(Effect.never)))
      yield* Effect.promise(() => waitFor(async () => await waitingFor(service!, "crowded", "semaphore") === 120))
      const { asked, value } = yield* Effect.promise(() => watchAsked(server.url, semaphore.available))
      assert.deepStrictEqual([value, asked["inspect"]], [0, 1])
    })))))

describe("a contended lock", () => {
  for (const [waiters, rounds] of [[32, 10], [1_000, 2]] as const) {
    it(
      `An acquisition costs two commands and at most one message with ${waiters} waiters in 4 services`,
      () =>
        withServices(4, async (services) => {
          const key = `contended by ${waiters}`
          const holder = services[0]!
          const each = times(waiters / services.length)
          const wait = Effect.repeat(Dlock.withLock(Effect.void, key), { times: rounds - 1 })
          const waitAll = Effect.forEach(each, () => wait, { concurrency: "unbounded", discard: true })
          // All waiters queue behind one holder. The lock is then never free until every waiter has had all its turns.
          const { asked } = await watchAsked(server.url, () =>
            holder.runPromise(Effect.scoped(Effect.gen(function*() {
              const lock = yield* Dlock.lock(key)
              const all = services.map((service) => service.runPromise(waitAll))
              yield* Effect.promise(() => waitFor(async () => await waitingFor(holder, key) === waiters, 20_000))
              yield* lock.release
              yield* Effect.promise(() => Promise.all(all))
            }))))
          const { acquire, leave, message = 0 } = withoutHeartbeats(asked)
          const contended = waiters * rounds
          assert.deepStrictEqual({ acquire, leave }, { acquire: contended + 1, leave: contended + 1 })
          assert.isAtMost(message, contended)
        }),
      120_000
    )
  }

  it("An acquisition costs two commands and no message when all waiters belong to one service", () =>
    withServices(1, async ([service]) => {
      const turns = Effect.repeat(Dlock.withLock(Effect.yieldNow, "among ourselves"), { times: 9 })
      const { asked } = await watchAsked(
        server.url,
        () => service!.runPromise(Effect.forEach(times(32), () => turns, { concurrency: "unbounded", discard: true }))
      )
      assert.deepStrictEqual(withoutHeartbeats(asked), { acquire: 320, leave: 320 })
    }))

  it("G23: A service uses two connections, however many callers wait", () =>
    withServices(1, async ([service]) => {
      const connections = async () => String(await admin.client("LIST")).trim().split("\n").length - 1
      assert.strictEqual(await connections(), 2)
      const abort = new AbortController()
      const key = "many wait"
      const all = Effect.forEach(Array.from({ length: 500 }), () => Dlock.withLock(Effect.never, key), {
        concurrency: "unbounded"
      })
      const waiting = service!.runPromiseExit(all, { signal: abort.signal })
      await waitFor(async () => await waitingFor(service!, key) === 499)
      assert.strictEqual(await connections(), 2)
      abort.abort()
      await waiting
    }))
})

describe("a semaphore of 4 permits", () => {
  it("A permit costs two commands and at most one message with 32 contenders in 4 services", () =>
    withServices(4, async (services) => {
      const [key, contenders, rounds] = ["permits", 32, 10]
      const semaphore = Dlock.semaphore(key, { permits: 4 })
      const holder = services[0]!
      const each = times(contenders / services.length)
      const take = Effect.flatMap(
        semaphore,
        ({ withPermits }) => Effect.repeat(withPermits(1)(Effect.void), { times: rounds - 1 })
      )
      const takeAll = Effect.forEach(each, () => take, { concurrency: "unbounded", discard: true })
      const { asked } = await watchAsked(server.url, () =>
        holder.runPromise(Effect.scoped(Effect.gen(function*() {
          const lock = yield* (yield* semaphore).take(4)
          const all = services.map((service) => service.runPromise(takeAll))
          yield* Effect.promise(() =>
            waitFor(async () => await waitingFor(holder, key, "semaphore") === contenders, 20_000)
          )
          yield* lock.release
          yield* Effect.promise(() => Promise.all(all))
        }))))
      const { acquire, leave, message = 0 } = withoutHeartbeats(asked)
      assert.deepStrictEqual({ acquire, leave }, { acquire: contenders * rounds + 1, leave: contenders * rounds + 1 })
      assert.isAtMost(message, contenders * rounds)
      assert.isUndefined(asked["settle"])
    }))
})

describe("a read-write lock", () => {
  it("R22: A release admits a thousand readers in 16 calls, 64 readers per call", () =>
    withServices(4, async (services) => {
      const readers = 1_000
      /** The requests between the release of the writer and the entry of the last reader. */
      const letIn = async (key: string) => {
        const lock = Dlock.readWriteLock(key)
        let inside = 0
        const allInside = Effect.runSync(Deferred.make<void>())
        const leave = Effect.runSync(Deferred.make<void>())
        const enter = Effect.suspend(() => ++inside === readers ? Deferred.succeed(allInside, undefined) : Effect.void)
        const read = Effect.flatMap(lock, ({ withRead }) => withRead(Effect.andThen(enter, Deferred.await(leave))))
        const readAll = Effect.forEach(times(readers / services.length), () => read, {
          concurrency: "unbounded",
          discard: true
        })
        const writer = services[0]!
        return writer.runPromise(Effect.scoped(Effect.gen(function*() {
          const { release } = yield* (yield* lock).write
          const all = services.map((service) => service.runPromise(readAll))
          yield* Effect.promise(() =>
            waitFor(async () => await waitingFor(writer, key, "readWriteLock") === readers, 20_000)
          )
          const { asked } = yield* Effect.promise(() =>
            watchAsked(server.url, Effect.andThen(release, Deferred.await(allInside)))
          )
          yield* Deferred.succeed(leave, undefined)
          yield* Effect.promise(() => Promise.all(all))
          return asked
        })))
      }
      // The first run loads the script into the server.
      await letIn("readers, first use")
      const asked = await letIn("readers")
      const { leave = 0, settle = 0, ...rest } = withoutHeartbeats(asked)
      // A heartbeat of a reader also grants.
      assert.isAtLeast(leave + settle + (asked["refresh"] ?? 0), Math.ceil(readers / 64))
      assert.isAtMost(leave + settle, Math.ceil(readers / 64))
      assert.deepStrictEqual(Object.keys(rest), ["message"])
    }))
})

describe("a multi-lock of 8 keys", () => {
  const keys = Array.from({ length: 8 }, (_, i) => `multi:${i}`)

  it("A multi-lock costs one command to acquire and one to release when all keys are free", () =>
    withServices(1, async ([service]) => {
      const way = Effect.scoped(Dlock.multi(keys))
      const { asked } = await watchAsked(server.url, () => service!.runPromise(Effect.repeat(way, { times: 99 })))
      assert.deepStrictEqual(asked, { acquire: 100, leave: 100 })
    }))

  const held: Record<string, ReadonlyArray<string>> = {
    "the first is": keys.slice(0, 1),
    "the last is": keys.slice(-1),
    "all are": keys
  }
  for (const [which, some] of Object.entries(held)) {
    it(`A multi-lock costs one command per key plus one to acquire, and one to release, when ${which} held`, () =>
      withServices(2, async ([holder, waiter]) => {
        const { asked } = await watchAsked(server.url, () =>
          holder!.runPromise(Effect.scoped(Effect.gen(function*() {
            const { release } = yield* Dlock.multi(some)
            const done = waiter!.runPromise(Dlock.withMulti(Effect.void, keys))
            yield* Effect.promise(() => waitFor(async () => await waitingFor(holder!, some[0]!) === 1))
            yield* release
            yield* Effect.promise(() => done)
          }))))
        const { acquire = 0, leave = 0 } = withoutHeartbeats(asked)
        const ofHolder = 1
        assert.isAtMost(acquire - ofHolder, keys.length + 1)
        assert.strictEqual(leave - ofHolder, 1)
      }))
  }
})

describe("an idle service", () => {
  it("An idle service sends no commands", () =>
    withServices(1, async () => {
      const { counts } = await countCommands(admin, () => sleep(2_000))
      assert.deepStrictEqual(counts, {})
    }))
})

describe("ten thousand held locks", () => {
  const locks = 10_000
  const ttlMillis = 9_000
  const periods = 3
  const batches = Math.ceil(locks / 32)

  it(
    "G24: Held locks cost one command per 32 every third of the ttl, and no fiber or timer per lock",
    async () => {
      const options: HolderOptions = { url: server.url, locks, ttlMillis }
      const holder = spawnWorker(new URL("./holder.ts", import.meta.url), { args: [JSON.stringify(options)] })
      try {
        await holder.next(({ type }) => type === "holding", 60_000)
        // The locks were acquired one after the other. Their renewals align within one period.
        await sleep(ttlMillis / 3)
        const isRenewed = async () => ((await commandCounts(server.url))["evalsha"] ?? 0) >= (periods - 1) * batches
        const { counts, value: millis } = await countCommands(admin, async () => {
          const from = performance.now()
          await sleep(periods * ttlMillis / 3)
          await waitFor(isRenewed, 60_000)
          return performance.now() - from
        })
        assert.isAtMost(
          (counts["evalsha"] ?? 0) + (counts["eval"] ?? 0),
          Math.ceil(millis / (ttlMillis / 3)) * (batches + 1)
        )
        assert.isAtMost(counts["eval"] ?? 0, 1)
        const others = Object.keys(counts).filter((name) => name !== "eval" && /eval|ping|publish/.test(name))
        assert.deepStrictEqual(others, ["evalsha"])

        holder.send("report")
        const { report }: { report: HolderReport } = await holder.next(({ type }) => type === "report", 60_000)
        // All leases share one timer, and all commands another. Each timer has a fiber, and so has the subscriber.
        assert.isAtMost(report.timers, 2)
        assert.isAtMost(report.fibers, 3)
      } finally {
        await holder.kill()
      }
    },
    120_000
  )
})
