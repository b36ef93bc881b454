/** Thousands of waiters that are interrupted at random moments. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import type { ServiceOptions } from "../../support/faults.js"
import { atMost, now, redis, serve, slack, test, timed, untilOnlyFences } from "../../support/faults.js"
import { random } from "../../support/random.js"
import { allKeys, watchCommands } from "../../support/redisSpy.js"
import { until } from "../../support/until.js"

const count = 10_000

/** An idle service has one fiber, which keeps it subscribed. */
const fibersAtRest = 1

/** Longer than the test waits for cleanup, so nothing expires by itself. */
const options = { ttl: 3_000, commandTimeout: 3_000 }

test(
  "G16, G25: 10,000 waiters interrupted at random moments leave a free lock, its fence key and no fiber",
  () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const crowd = TestEdition.crowd()
      const fibers = Effect.sync(crowd.size)
      const serveCounted = (options: ServiceOptions) => crowd.watch(serve(url, options))
      const services = [yield* serveCounted(options), yield* serveCounted(options)] as const

      let inside = 0
      let entered = 0
      const body = Effect.gen(function*() {
        assert.strictEqual(++inside, 1, "one at a time")
        entered++
        yield* Effect.yieldNow
      }).pipe(Effect.ensuring(Effect.sync(() => inside--)))
      const outcomes = { interrupted: 0, done: 0 }
      const waiter = (i: number) =>
        Effect.gen(function*() {
          const fiber = yield* Effect.forkChild(services[i % 2 as 0 | 1].dlock.withLock(body, "k"))
          // Most waiters are interrupted at once. Some are first in the queue by then, or hold the lock.
          yield* Effect.sleep(random() ** 12 * 1_000)
          const exit = yield* TestEdition.interrupted(fiber)
          if (Exit.hasInterrupts(exit)) outcomes.interrupted++
          else if (Exit.isSuccess(exit)) outcomes.done++
          else return yield* exit
        })
      const waiters = (count: number) =>
        Effect.forEach(Array.from({ length: count }, (_, i) => i), waiter, { concurrency: 300, discard: true })
      const [, took] = yield* timed(waiters(count))
      atMost("10,000 waiters, all interrupted or done", took, 15_000)
      let asked = count
      // The number of waiters that acquire the lock before their interruption depends on the machine.
      while ((outcomes.interrupted <= count / 4 || entered <= 10) && asked < 4 * count) {
        yield* waiters(1_000)
        asked += 1_000
      }
      assert.isAbove(outcomes.interrupted, count / 4)
      assert.isAbove(entered, 10)
      assert.strictEqual(outcomes.interrupted + outcomes.done, asked)

      atMost("only the fence key left after that", yield* untilOnlyFences(url), 1_000)
      assert.deepStrictEqual(yield* Effect.promise(() => allKeys(url)), [
        "dlock:highwater",
        "dlock:lock:{k}:fence",
        "dlock:server"
      ])
      for (const { dlock } of services) {
        const [, took] = yield* timed(Effect.scoped(dlock.once("k")))
        atMost("once after that", took, slack)
      }
      // Any remaining holder or waiter would cause a heartbeat or a probe within this time.
      const quiet = yield* Effect.promise(() => watchCommands(url, Effect.sleep(options.ttl / 3 + 100)))
      assert.deepStrictEqual(quiet.issued, {})
      // Alarms sleep until the last call would have timed out.
      yield* until(() => Effect.runPromise(fibers), (now) => now === 2 * fibersAtRest, options.commandTimeout + 1_000)
      for (const { close } of services) yield* close
      assert.strictEqual(yield* fibers, 0)
    }),
  90_000
)

test("G16: A waiter that is interrupted at the moment of its grant passes the lock on", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const { dlock } = yield* serve(url, options)
    const scope = yield* Scope.make()
    yield* Scope.provide(dlock.once("k"), scope)
    const waiters = yield* Effect.forEach(
      Array.from({ length: 500 }),
      () => Effect.forkChild(Effect.scoped(Effect.andThen(dlock.lock("k"), Effect.never)))
    )
    const last = yield* Effect.forkChild(dlock.lock("k"))
    yield* Scope.close(scope, Exit.void)
    const from = now()
    // Each waiter is interrupted while the grant from its predecessor is on its way.
    for (const waiter of waiters) yield* Fiber.interrupt(waiter)
    yield* Fiber.join(last)
    atMost("lock had after 500 interrupted before it", now() - from, 2_000)
  }))
