/** How long a process that dies by SIGKILL blocks the others. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import {
  atMost,
  clientOf,
  is,
  now,
  redis,
  serve,
  slack,
  test,
  timed,
  ttl,
  untilOnlyFences,
  untilWaiting,
  workerOf
} from "../../support/faults.js"
import { until } from "../../support/until.js"
import { monotonicMicros } from "../../support/workers.js"

describe.concurrent("SIGKILL", () => {
  test("G10: The next waiter acquires the lock within a ttl after the holder is killed", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { dlock } = yield* serve(url)
      const rounds = [0, 1, 2]
      const holders = yield* Effect.forEach(rounds, (round) => workerOf("hold", { url, key: `k${round}` }), {
        concurrency: 3
      })
      for (const [round, holder] of holders.entries()) {
        const held = yield* Effect.promise(() => holder.next(is("held")))
        const waiter = yield* Effect.forkChild(dlock.lock(`k${round}`))
        yield* untilWaiting(dlock, `k${round}`, 1)
        // At different times after its last renewal, which comes every third of the ttl.
        yield* Effect.sleep(round * ttl / 9)
        const killedAt = now()
        yield* Effect.promise(() => holder.kill())
        const next = yield* Fiber.join(waiter)
        atMost("take-over after SIGKILL of the holder", now() - killedAt, ttl + slack)
        assert.isAbove(next.fencingToken, held.fence)
      }
    }))

  test("G11: The key of a singleton that is killed early in its ttl stays reserved for `hold`, and no longer", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { dlock } = yield* serve(url)
      const hold = 4 * ttl
      const worker = yield* workerOf("single", { url, key: "k", hold })
      const { at } = yield* Effect.promise(() => worker.next(is("runs")))
      yield* Effect.promise(() => worker.kill())
      const [, took] = yield* timed(dlock.singleton("k", Effect.void))
      assert.isAtLeast((monotonicMicros() - at) / 1_000, hold - slack)
      atMost("SIGKILL of a singleton with hold", took, hold + slack)
    }))

  test("G10: Killed waiters do not delay the waiters behind them, however many were killed", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const options = { url, key: "k", count: 50, ttl: 3_000 }
      const { dlock } = yield* serve(url, options)
      const scope = yield* Scope.make()
      yield* Scope.provide(dlock.once("k"), scope)
      const workers = yield* Effect.forEach([1, 2], () => workerOf("queue", options), { concurrency: 2 })
      yield* untilWaiting(dlock, "k", 2 * options.count)
      const behind = yield* Effect.forkChild(dlock.lock("k"))
      const admin = yield* clientOf(url)
      // Waits until messages can reach every waiter. This test is not about processes that have just started.
      const reachable = async () =>
        (await admin.hvals("dlock:lock:{k}:fence")).filter((entry) => /^w \d+ \d+ \d+ \d+ 1/.test(entry))
      yield* until(reachable, (entries) => entries.length === 2 * options.count + 1)
      yield* Effect.promise(() => Promise.all(workers.map((worker) => worker.kill())))
      // Redis has seen that they are gone.
      yield* until(() => admin.pubsub("CHANNELS", "*"), (inboxes) => inboxes.length === 1)
      const [, took] = yield* timed(Effect.andThen(Scope.close(scope, Exit.void), Fiber.join(behind)))
      atMost(`hand-over past ${2 * options.count} killed waiters`, took, 100)
    }))

  test("The entries of a killed process expire within its ttl", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const worker = yield* workerOf("queue", { url, key: "k", count: 5 })
      const { close, dlock } = yield* serve(url)
      yield* untilWaiting(dlock, "k", 4)
      yield* close
      yield* Effect.promise(() => worker.kill())
      // No process runs a script any more, so the keys must expire by themselves.
      atMost("all free after the last process was killed", yield* untilOnlyFences(url), ttl + slack)
    }))
})
