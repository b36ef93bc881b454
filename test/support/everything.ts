/** A workload that makes every kind of request to Redis, and the ACL rules that docs/operations.md lists for it. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import type { Redis } from "ioredis"
import * as fs from "node:fs"
import { Dlock, Singleton } from "../../src/index.js"
import { mayBeLost } from "./mayBeLost.js"
import { plainCron } from "./plainCron.js"

const operations = new URL("../../docs/operations.md", import.meta.url)

/** The extra rules for a topology, from the line of the text block that begins with its name. */
export const furtherRules = (topology: string): Effect.Effect<ReadonlyArray<string>> =>
  Effect.sync(() => {
    const lines = fs.readFileSync(operations, "utf8").split("\n")
    const line = lines.find((line) => line.startsWith(`${topology}  `))
    assert(line !== undefined, topology)
    return line.slice(topology.length).trim().split(/\s+/)
  })

/** The rules of the user `app`, whose password is "secret". */
export const documentedRules: Effect.Effect<ReadonlyArray<string>> = Effect.sync(() => {
  const [, , , ...rules] = /^ACL SETUSER app .*?(?=^```)/ms.exec(fs.readFileSync(operations, "utf8"))![0].trim().split(
    /\s+/
  )
  return rules.map((rule) => rule.startsWith(">") ? ">secret" : rule)
})

/** Uses every operation that sends a request to Redis. */
export const useEverything = Effect.gen(function*() {
  yield* Effect.scoped(Dlock.once("free"))
  assert.isEmpty((yield* Dlock.inspect("unused")).holders)
  const isHeld = yield* Latch.make()
  // Forked before the lock is taken: a child of the fiber that holds it must not wait for it.
  const waiter = yield* Effect.forkChild(isHeld.whenOpen(Effect.scoped(Dlock.lock("contended", { ttl: "900 millis" }))))
  yield* Effect.scoped(Effect.gen(function*() {
    const lock = yield* Dlock.lock("contended", { ttl: "900 millis" })
    yield* isHeld.open
    yield* Effect.sleep("1 second")
    assert.strictEqual((yield* Dlock.inspect("contended")).waiting, 1)
    yield* lock.extend("2 seconds")
  }))
  yield* Fiber.join(waiter)
  const prices = yield* Dlock.readWriteLock("prices")
  yield* Effect.scoped(Effect.flatMap(prices.write, (lock) => lock.downgrade))
  const permits = yield* Dlock.semaphore("permits", { permits: 3 })
  yield* permits.withPermits(2)(permits.available)
  // These keys are on different servers of a cluster.
  const keys = ["1", "2", "3", "4", "5", "6"].map((key) => `listed/${key}`)
  const listed = Dlock.withMulti(Stream.runCollect(Dlock.list({ startsWith: "listed/" })), keys)
  assert.deepStrictEqual([...yield* listed].map(({ key }) => key).sort(), keys)
  const brief = permits.withPermits(1)(Effect.sleep("10 millis"))
  yield* Effect.all([brief, brief], { concurrency: 2 })
  yield* Dlock.withMulti(Effect.void, ["one", "two"])
  const large = Effect.delay(Effect.succeed("x".repeat(70_000)), "400 millis")
  const flight = Dlock.fanout("shared", large, { ttl: "900 millis", keep: "1 minute" })
  assert.strictEqual((yield* flight).length, 70_000)
  assert.strictEqual((yield* flight).length, 70_000)
  yield* Dlock.fanout("shared", large, { keep: "10 millis", stale: "1 minute" }).pipe(Effect.delay("20 millis"))
  yield* Dlock.forget("shared")
  const isRunning = yield* Latch.make()
  const hung = yield* Effect.forkChild(Effect.flip(Dlock.fanout("hung", Effect.andThen(isRunning.open, Effect.never))))
  assert.isTrue(yield* isRunning.whenOpen(Dlock.cancel("hung")))
  assert.strictEqual((yield* Fiber.join(hung)).reason, "Cancelled")
  const isForced = yield* Latch.make()
  const next = yield* Effect.forkChild(isForced.whenOpen(Effect.scoped(Dlock.lock("forced"))))
  yield* Effect.scoped(Effect.gen(function*() {
    const lock = yield* mayBeLost(Dlock.lock("forced"))
    yield* isForced.open
    yield* Effect.repeat(Dlock.inspect("forced"), { until: ({ waiting }) => waiting === 1 })
    assert.strictEqual(yield* Dlock.forceRelease("forced"), 1)
    assert.strictEqual((yield* Effect.flip(lock.lost)).reason, "Revoked")
  }))
  yield* Fiber.join(next)
  const hasTicked = yield* Latch.make()
  yield* Effect.provide(hasTicked.await, Singleton.cron("scheduled", "* * * * * *", hasTicked.open, plainCron))
  assert.isDefined((yield* Singleton.pause("scheduled", "1 hour")).pausedUntil)
  assert.isTrue(yield* Singleton.resume("scheduled"))
})

/** The refusals in a server's ACL log. Refused `CLIENT` commands are acceptable and left out. */
export const refusedBy = async (admin: Redis): Promise<ReadonlyArray<string>> => {
  const log = await admin.call("ACL", "LOG")
  assert(Array.isArray(log))
  return log.map((entry) => JSON.stringify(entry)).filter((entry) => !/"client["|]/.test(entry))
}
