/** A flight costs one command per process plus one, however many callers it has. */
import * as Edition from "#edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Stream from "effect/Stream"
import { Redis } from "ioredis"
import { setTimeout as sleep } from "node:timers/promises"
import { isDeepStrictEqual } from "node:util"
import { Dlock } from "../../../src/index.js"
import { longTtl } from "../../support/longTtl.js"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { makeFeed, watch } from "../../support/viewers.js"
import { watchAsked } from "./asked.js"

type Service = ManagedRuntime.ManagedRuntime<Dlock.Dlock, unknown>

/** Warmed-up services with their own connections, as several processes would have. */
const withServices = async (
  count: number,
  use: (admin: Redis, url: string, services: ReadonlyArray<Service>) => Promise<void>
) => {
  const server = await startRedis()
  const admin = new Redis(server.url)
  const services = Array.from(
    { length: count },
    (): Service => ManagedRuntime.make(Dlock.layerRedis({ url: server.url }))
  )
  try {
    for (const service of services) await service.runPromise(Dlock.fanout("first use", Effect.void))
    await waitFor(async () => (await admin.pubsub("CHANNELS")).length === count)
    await use(admin, server.url, services)
  } finally {
    await Promise.all(services.map((service) => service.dispose()))
    admin.disconnect()
    await server.stop()
  }
}

const callers = Array.from({ length: 1_000 })

/** Starts all callers of all services at once. The job ends after every call was made and every process has joined. */
const flight = (admin: Redis, services: ReadonlyArray<Service>, id: string, result: string) => {
  let asked = 0
  const followers = `dlock:flight:{${id}}:followers`
  const isComplete = async () =>
    asked === services.length * callers.length && await admin.zcard(followers) === services.length - 1
  // By the server's clock a call may have come some milliseconds later than it did.
  const job = Effect.promise(() => waitFor(isComplete).then(() => sleep(20)).then(() => result))
  const ask = Effect.suspend(() => {
    asked++
    return Dlock.fanout(id, job)
  })
  const all = services.map((service) =>
    service.runPromise(Effect.forEach(callers, () => ask, { concurrency: "unbounded" }))
  )
  return Promise.all(all)
}

const others = ({ ping: _ping, zcard: _zcard, info: _info, ...asked }: Partial<Record<string, number>>) => asked

describe("a flight", () => {
  for (const processes of [1, 4]) {
    it(`A flight of ${processes} processes with 1,000 callers each costs P + 1 commands and P - 1 messages`, () =>
      withServices(processes, async (admin, url, services) => {
        // The scripts are known by now.
        const startedAt = performance.now()
        const { asked, value } = await watchAsked(url, () => flight(admin, services, "counted", "result"))
        const took = performance.now() - startedAt
        assert.deepStrictEqual(value.flat(), Array.from({ length: processes * 1_000 }, () => "result"))
        const { message = 0, ...commands } = others(asked)
        assert.deepStrictEqual(commands, { join: processes, finish: 1 })
        assert.strictEqual(message, processes - 1)
        assert.isBelow(took, 10_000)
      }))
  }

  it("R91: A stream that no other process watches costs what a plain flight does", () =>
    withServices(1, async (_, url, [service]) => {
      const stream = Dlock.fanoutStream("lone", Stream.tap(Stream.range(1, 20), () => Effect.sleep(1)))
      const { asked } = await watchAsked(url, () => service!.runPromise(Stream.runDrain(stream)))
      assert.deepStrictEqual(others(asked), { join: 1, finish: 1 })
    }))

  it("R91: A part costs one command, and one message for each following process with viewers", () =>
    withServices(4, (admin, url, services) =>
      Effect.runPromise(Effect.gen(function*() {
        const [plain, ...viewing] = yield* Effect.forEach(services, (one) =>
          Effect.promise(() => one.runPromise(Dlock.Dlock)))
        const [{ give, source }, options] = [yield* makeFeed, { ttl: longTtl }]
        yield* give("first")
        const viewers = yield* Effect.forEach(
          viewing,
          (dlock) =>
            Effect.tap(watch(dlock, source, options), (viewer) => viewer.has(1))
        )
        yield* Effect.forkChild(plain!.fanout("id", Effect.never, options))
        yield* Effect.promise(() => waitFor(async () => await admin.zcard("dlock:flight:{id}:followers") === 3))
        const tenParts = Effect.forEach(
          Array.from({ length: 10 }, (_, i) => 2 + i),
          (count) => Effect.andThen(give("next"), Effect.forEach(viewers, (viewer) => viewer.has(count)))
        )
        const { asked } = yield* Effect.promise(() => watchAsked(url, () => Effect.runPromise(tenParts)))
        assert.deepStrictEqual(others(asked), { relay: 10, message: 20 })
      }))))

  it("G38: An outcome over 64 KB is not pushed to followers, and costs each a fetch and a confirmation", () =>
    withServices(4, async (admin, url, services) => {
      const large = () => flight(admin, services, "large", "x".repeat(100_000))
      // The script that fetches is known from then on.
      await large()
      const { asked, value } = await watchAsked(url, large)
      assert.isTrue(value.flat().every((result) => result.length === 100_000))
      const { confirmOutcomes = 0, message = 0, ...commands } = others(asked)
      assert.deepStrictEqual(commands, { join: 4, finish: 1, fetch: 3 })
      // No caller waits for these, so they may not all have arrived.
      assert.isAtMost(confirmOutcomes, 3)
      assert.strictEqual(message, 3)
    }))

  it("R51: Small outcomes share commands, and each large one has its own", () =>
    withServices(1, async (_, url, [service]) => {
      const finishesAlone = async (length: number) => {
        const end = Deferred.makeUnsafe<void>()
        const ids = ["a", "b", "c", "d", "e"]
        let started = 0
        const job = Effect.suspend(() =>
          ++started < ids.length ? Deferred.await(end) : Deferred.succeed(end, undefined)
        )
        const ask = (id: string) => Dlock.fanout(id, Effect.as(job, "x".repeat(length)))
        const { asked } = await watchAsked(url, () => service!.runPromise(Effect.forEach(ids, ask, { concurrency: 5 })))
        return asked["finish"] ?? 0
      }
      assert.isAtMost(await finishesAlone(16_000), 1)
      assert.strictEqual(await finishesAlone(17_000), 5)
    }))

  it("R89: A repeated hit costs a recheck, which up to 32 callers share", () =>
    withServices(1, async (_, url, [service]) => {
      const hit = Dlock.fanout("id", Effect.void, { keep: "1 hour" })
      const hits = Effect.forEach(callers, () => hit, { concurrency: "unbounded" })
      const costsOf = async (effect: Effect.Effect<unknown, unknown, Dlock.Dlock>) =>
        others((await watchAsked(url, () => service!.runPromise(effect))).asked)
      // One hit a second is a full read, so an attempt can meet it.
      await waitFor(() => costsOf(hit), undefined, (asked) => isDeepStrictEqual(asked, { recheck: 1 }))
      const { recheck, ...rest } = await waitFor(() => costsOf(hits), undefined, (asked) => !asked["fetchCached"])
      assert.deepStrictEqual([recheck, rest], [Math.ceil(callers.length / 32), {}])
    }))

  it("A stale answer or a first hit costs one command, and a thousand at once cost two", () =>
    withServices(1, async (_, url, [service]) => {
      const commandsOf = async (effect: Effect.Effect<unknown, unknown, Dlock.Dlock>) =>
        others((await watchAsked(url, () => service!.runPromise(effect))).asked)
      const cached = Dlock.fanout("id", Effect.void, { keep: "1 hour" })
      const stale = Dlock.fanout("id", Effect.never, { keep: 10, stale: "1 hour" })
      await service!.runPromise(cached)
      // This begins a refresh that does not end.
      await waitFor(async () =>
        (await service!.runPromise(Effect.andThen(stale, Dlock.inspect("id", "flight")))).leader
      )
      assert.deepStrictEqual(await commandsOf(stale), { fetchCached: 1 })
      assert.deepStrictEqual(await commandsOf(Effect.forEach(callers, () => stale, { concurrency: "unbounded" })), {
        fetchCached: 2
      })
      const other = Dlock.fanout("other", Effect.void, { keep: "1 hour" })
      await service!.runPromise(other)
      assert.deepStrictEqual(await commandsOf(other), { fetchCached: 1 })
      assert.deepStrictEqual(await commandsOf(Effect.forEach(callers, () => other, { concurrency: "unbounded" })), {
        fetchCached: 2
      })
    }))

  it("R66: Hits of one id share their reads although each has its own durations", () =>
    withServices(1, async (_, url, [service]) => {
      const hit = (i: number) => Dlock.fanout("id", Effect.void, { keep: 300_000 + i, stale: 10 * i })
      await service!.runPromise(hit(0))
      const hits = Effect.all(Array.from({ length: 200 }, (_, i) => hit(i)), { concurrency: "unbounded" })
      const { asked } = await watchAsked(url, () => service!.runPromise(hits))
      assert.deepStrictEqual(others(asked), { fetchCached: 2 })
    }))

  it("R51, R66: A miss costs one read more than a flight, and hits of different ids share commands", () =>
    withServices(1, async (_, url, [service]) => {
      const ids = Array.from({ length: 200 }, (_, i) => `id ${i}`)
      const ask = (ids: ReadonlyArray<string>) =>
        service!.runPromise(
          Effect.forEach(ids, (id) => Dlock.fanout(id, Effect.succeed(id), { keep: "1 hour" }), { concurrency: 200 })
        )
      const miss = await watchAsked(url, () => ask(["id", "id", "id"]))
      assert.deepStrictEqual(others(miss.asked), { fetchCached: 1, join: 1, finish: 1 })
      await ask(ids)
      const { asked, value } = await watchAsked(url, () => ask(ids))
      const { fetchCached = 0, runReads = 0, ...rest } = others(asked)
      assert.deepStrictEqual([value, rest], [ids, {}])
      assert.isAtMost(fetchCached + runReads, 25)
    }))

  it("R21: Results that have been replaced or forgotten do not stay in Redis for as long as `stale`", () =>
    withServices(1, async (admin, _, [service]) => {
      const refresh = Effect.delay(Dlock.fanout("id", Effect.succeed("secret"), { keep: 10, stale: "1 hour" }), 20)
      await service!.runPromise(refresh)
      for (let i = 0; i < 3; i++) {
        await service!.runPromise(Effect.delay(Dlock.fanout("id", Effect.succeed("secret"), { keep: 10 }), 20))
      }
      assert.strictEqual(await admin.hlen("dlock:flight:{id}:outcomes"), 1)
      await service!.runPromise(Dlock.forget("id"))
      assert.strictEqual(await admin.exists("dlock:flight:{id}:outcomes"), 0)
      assert.isBelow(await admin.pttl("dlock:flight:{id}:state"), 10_000)
    }))

  it("R92: A `forget` that succeeds costs one command, and is not repeated", () =>
    withServices(1, async (_admin, url, [service]) => {
      await service!.runPromise(Dlock.forget("first use"))
      await service!.runPromise(Dlock.fanout("id", Effect.succeed("old"), { keep: "1 hour" }))
      const { asked } = await watchAsked(url, async () => {
        await service!.runPromise(Dlock.forget("id"))
        // Closing would send a pending repeat.
        await service!.dispose()
      })
      const { quit: _quit, ...commands } = others(asked)
      assert.deepStrictEqual(commands, { evalsha: 1 })
    }))

  it("A flight starts three fibers: to join, to run its job, and to finish", () =>
    withServices(1, async (_admin, _url, [service]) => {
      const nextFiberId = () => Edition.idOf(Effect.runFork(Effect.yieldNow))
      const before = nextFiberId()
      await service!.runPromise(Effect.forEach(Array.from({ length: 200 }), () => Dlock.fanout("id", Effect.void)))
      // Timers start a few more.
      assert.closeTo(nextFiberId() - before, 600, 50)
    }))

  it("Consecutive flights of one process cost two commands each", () =>
    withServices(1, async (_, url, [service]) => {
      const { asked } = await watchAsked(
        url,
        () => service!.runPromise(Effect.repeat(Dlock.fanout("again", Effect.succeed(1)), { times: 99 }))
      )
      assert.deepStrictEqual(others(asked), { join: 100, finish: 100 })
    }))
})
