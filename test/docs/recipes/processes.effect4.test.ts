/** The recipes that only several processes can prove. worker.ts runs them. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { redisUrl } from "../../support/needs.js"
import { untilFound, untilWaiting } from "../../support/processes.js"
import { until } from "../../support/until.js"
import type { Worker } from "../../support/workers.js"
import { spawnWorker } from "../../support/workers.js"

const url = redisUrl()

/** Starts one process for each name. They wait for `go`. */
const setUp = <const Names extends ReadonlyArray<string>>(recipe: string, names: Names) =>
  Effect.gen(function*() {
    const prefix = randomUUID()
    const workers = yield* Effect.forEach(names, (name) =>
      Effect.acquireRelease(
        Effect.sync(() => spawnWorker(new URL("worker.ts", import.meta.url), { args: [recipe, url, prefix, name] })),
        ({ kill }) => Effect.promise(() => kill())
      ))
    for (const worker of workers) yield* next(worker, "isReady")
    const redis = yield* Effect.acquireRelease(
      Effect.sync(() => new Redis(url, { keyPrefix: `${prefix}/` })),
      (redis) => Effect.sync(() => redis.disconnect())
    )
    const dlock = Context.get(yield* Layer.build(Dlock.layerRedis({ url, prefix })), Dlock.Dlock)
    const set = (...keys: ReadonlyArray<string>) => Effect.promise(() => redis.mset(keys.flatMap((key) => [key, "1"])))
    return { workers: workers as { [K in keyof Names]: Worker }, redis, dlock, set }
  })

const go = (...workers: ReadonlyArray<Worker>) => workers.forEach((worker) => worker.send("go"))

const next = (worker: Worker, field: string, value?: unknown) =>
  Effect.promise(() =>
    worker.next((message) => field in message && (value === undefined || message[field] === value), 60_000)
  )

const reportsOf = <A>(worker: Worker, field: keyof A & string) =>
  worker.messages.filter((message): message is A => field in (message as object))

describe("recipes in several processes", () => {
  it.live("OAuth: each refresh token is spent once, and only when the access token is about to expire", () =>
    Effect.gen(function*() {
      const { redis, workers } = yield* setUp("oauth", ["a", "b", "c"])
      go(...workers)
      // A refused refresh token would end the worker instead.
      const reports = yield* Effect.forEach(workers, (worker) => next(worker, "endedAt"))
      const took = Math.max(...reports.map((one) => one.endedAt)) - Math.min(...reports.map((one) => one.startedAt))
      const exchanges = Number(yield* Effect.promise(() => redis.get("exchanges")))
      assert.isAtLeast(exchanges, 3)
      assert.isAtMost(exchanges, 1 + took / 800)
    }))

  it.live("OAuth: 20 requests in four processes that saw the same 401 make one exchange", () =>
    Effect.gen(function*() {
      const { redis, set, workers } = yield* setUp("rejected", ["a", "b", "c", "d"])
      go(...workers)
      for (const worker of workers) assert.deepStrictEqual(yield* next(worker, "rejected"), { rejected: "1" })
      yield* set("401")
      for (const worker of workers) {
        assert.deepStrictEqual(yield* next(worker, "tokens"), { tokens: ["2", "2", "2", "2", "2"] })
      }
      assert.strictEqual(yield* Effect.promise(() => redis.get("exchanges")), "2")
    }))

  it.live("Migrations: each runs once, no process starts before their end, and another continues after a crash", () =>
    Effect.gen(function*() {
      const { dlock, set, workers: [a, b, c] } = yield* setUp("migrations", ["a", "b", "c"])
      go(a)
      yield* next(a, "migrating", "users")
      go(b, c)
      yield* untilWaiting(dlock, "migrations", 2)
      yield* set("finish users")
      yield* next(a, "migrating", "orders")
      yield* Effect.promise(() => a.kill())
      yield* set("finish orders")
      for (const worker of [b, c]) {
        assert.deepStrictEqual(yield* next(worker, "startedWith"), { startedWith: ["users", "orders"] })
      }
      assert.deepStrictEqual([b, c].flatMap((worker) => reportsOf<{ migrating: string }>(worker, "migrating")), [{
        migrating: "orders"
      }])
    }))

  it.live("Partitions: 12 alone, 4/4/4 with three processes, 6/6 after a crash, and never two owners", () =>
    Effect.gen(function*() {
      type Change = { partition: number; isRunning: boolean; at: bigint }
      const { workers: [a, b, c] } = yield* setUp("partitions", ["a", "b", "c"])
      const changesOf = (worker: Worker) => reportsOf<Change>(worker, "partition")
      const ownedBy = (worker: Worker) =>
        [...new Map(changesOf(worker).map((one) => [one.partition, one])).values()].filter((one) => one.isRunning)
      const untilShared = (...workers: ReadonlyArray<Worker>) =>
        until(() =>
          workers.every((worker) => ownedBy(worker).length === 12 / workers.length) &&
          new Set(workers.flatMap(ownedBy).map(({ partition }) => partition)).size === 12
        )
      go(a)
      yield* untilShared(a)
      go(b, c)
      yield* untilShared(a, b, c)
      yield* Effect.promise(() => a.kill())
      const crash = ownedBy(a).map((one) => ({ ...one, isRunning: false, at: process.hrtime.bigint() }))
      yield* untilShared(b, c)

      const running = new Set<number>()
      for (const change of [...crash, ...[a, b, c].flatMap(changesOf)].sort((x, y) => Number(x.at - y.at))) {
        assert.notStrictEqual(running.has(change.partition), change.isRunning)
        if (change.isRunning) running.add(change.partition)
        else running.delete(change.partition)
      }
    }))

  it.live("Tenants: one with 40 jobs in two processes runs two of them, and does not delay another", () =>
    Effect.gen(function*() {
      const { dlock, set, workers } = yield* setUp("tenants", ["large", "large", "small"])
      const [a, b, small] = workers
      go(a, b)
      yield* untilWaiting(dlock, "exports:large", 38, "semaphore")
      go(small)
      yield* next(small, "running")
      yield* untilFound(Effect.orDie(dlock.inspect("exports", "semaphore")), ({ used }) => used === 3)
      yield* until(() => [a, b].flatMap((worker) => reportsOf<{ running: string }>(worker, "running")).length === 2)
      yield* set("finish")
      for (const worker of workers) yield* next(worker, "isComplete")
    }))
})
