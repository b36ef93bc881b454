/** The times of waiters and renewals, with options on both sides of the constants that limit them. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Dlock } from "../../../src/index.js"
import { day, now, test } from "../../support/virtualProcesses.js"

/** Each holds "k" for ever, or waits for the process that does. */
const calls: Record<"withLock" | "fanout", (dlock: Dlock.Service) => Effect.Effect<unknown, unknown>> = {
  withLock: (dlock) => dlock.withLock(Effect.never, "k"),
  fanout: (dlock) => dlock.fanout("k", Effect.never, { maxRun: Infinity })
}

const begin = (call: keyof typeof calls, { dlock }: { readonly dlock: Dlock.Service }) =>
  Effect.tap(Effect.forkScoped(Effect.flip(calls[call](dlock))), () => Effect.sleep(1))

describe("G63: heartbeats", () => {
  const pauses = [
    ["withLock", 1_500, 500, 500],
    ["withLock", 9_000, 3_000, 1_000],
    ["withLock", 10_000, 3_333, 1_000],
    ["withLock", 300_000, 3_333, 1_000],
    ["fanout", 1_500, 500, 500],
    ["fanout", 10_000, 3_333, 1_000],
    ["fanout", 300_000, 100_000, 1_000]
  ] as const
  for (const [call, ttl, usual, unsubscribed] of pauses) {
    test(`A waiting \`${call}\` with a ttl of ${ttl} ms asks every ${usual} ms, or ${unsubscribed} without messages`, (start) =>
      Effect.gen(function*() {
        yield* begin(call, yield* start({ ttl: day }))
        const waiter = yield* start({ ttl })
        yield* Effect.andThen(begin(call, waiter), Effect.sleep(3 * usual))
        assert.closeTo(waiter.lastPause(), usual, 1)
        yield* Effect.andThen(waiter.unsubscribe, Effect.sleep(3 * unsubscribed))
        assert.closeTo(waiter.lastPause(), unsubscribed, 1)
      }))
  }

  for (const [ttl, liveness] of [[3_000, 3_000], [10_000, 10_000], [300_000, 10_000]] as const) {
    test(`R14: A silent waiter with a ttl of ${ttl} ms keeps its place for ${liveness} ms`, (start) =>
      Effect.gen(function*() {
        const [holder, waiter] = [yield* start({ ttl: day }), yield* start({ ttl })]
        yield* Effect.all([begin("withLock", holder), begin("withLock", waiter), waiter.cut])
        assert.deepInclude(yield* Effect.delay(holder.dlock.inspect("k"), liveness - 5), { waiting: 1 })
        assert.deepInclude(yield* Effect.delay(holder.dlock.inspect("k"), 10), { waiting: 0 })
      }))
  }

  for (const lockDelay of [0, 60_000]) {
    test(`G10, G12: A dead waiter that gets the lock blocks it for 10 s plus its \`lockDelay\` of ${lockDelay} ms`, (start) =>
      Effect.gen(function*() {
        const [{ dlock }, dead] = [yield* start(), yield* start({ ttl: 100_000, lockDelay })]
        const held = yield* dlock.lock("k")
        yield* Effect.all([begin("withLock", dead), dead.cut, held.release])
        assert.closeTo(yield* dlock.withLock(now, "k"), 10_000 + lockDelay, 25)
      }))
  }
})

describe("an outage", () => {
  const patiences = [
    ["withLock", 3_000, 5_000, 5_000],
    ["withLock", 8_000, 5_000, 8_000],
    ["withLock", 10_000, 5_000, 10_000],
    ["withLock", 300_000, 5_000, 10_000],
    ["withLock", 300_000, 30_000, 30_000],
    ["fanout", 3_000, 5_000, 5_000],
    ["fanout", 10_000, 5_000, 10_000],
    ["fanout", 300_000, 5_000, 300_000]
  ] as const
  for (const [call, ttl, commandTimeout, patience] of patiences) {
    test(`A waiting \`${call}\` fails after ${patience} ms (ttl: ${ttl}, commandTimeout: ${commandTimeout})`, (start) =>
      Effect.gen(function*() {
        yield* begin(call, yield* start({ ttl: day }))
        const waiter = yield* start({ ttl, commandTimeout })
        const waiting = yield* begin(call, waiter)
        assert.instanceOf(yield* Effect.andThen(waiter.cut, Fiber.join(waiting)), Dlock.BackendError)
        assert.closeTo(yield* now, patience, 2)
      }))
  }

  for (const [commandTimeout, patience] of [[5_000, 6_667], [8_000, 6_667], [50_000, 46_667]] as const) {
    test(`If it begins just before a heartbeat, a waiter fails after ${patience} ms (commandTimeout: ${commandTimeout})`, (start) =>
      Effect.gen(function*() {
        yield* begin("withLock", yield* start({ ttl: day }))
        const waiter = yield* start({ commandTimeout })
        const waiting = yield* begin("withLock", waiter)
        const cutAt = yield* Effect.delay(Effect.andThen(waiter.cut, now), 3_330)
        assert.instanceOf(yield* Fiber.join(waiting), Dlock.BackendError)
        assert.closeTo((yield* now) - cutAt, patience, 5)
      }))
  }

  const longestJitter = 0.9999
  test("G17: A singleton leads at most 6 s after a long one has ended", (start) =>
    Effect.gen(function*() {
      const delays = yield* Effect.forEach(Array.from({ length: 60 }, (_, i) => 15_000 + 100 * i), (outage) =>
        Effect.gen(function*() {
          const { cut, dlock, heal } = yield* start()
          yield* Effect.andThen(cut, Effect.forkScoped(Effect.delay(heal, outage)))
          return (yield* dlock.singleton(`k${outage}`, now)) - outage
        }), { concurrency: "unbounded" })
      assert.isAbove(Math.max(...delays), 5_000)
      assert.isAtMost(Math.max(...delays), 6_000)
    }), longestJitter)

  for (const call of ["withLock", "fanout"] as const) {
    for (const [ttl, pause] of [[300, 50], [3_000, 300], [10_000, 1_000], [300_000, 1_000]] as const) {
      test(`\`${call}\` with a ttl of ${ttl} ms repeats a failed renewal every ${pause} ms`, (start) =>
        Effect.gen(function*() {
          const holder = yield* start({ ttl })
          yield* Effect.all([begin(call, holder), holder.cut, Effect.sleep(0.8 * ttl)])
          assert.closeTo(holder.lastPause(), pause, 1)
        }))
    }
  }
})
