/** R74 (withdrawals) on Redis. The test clock decides when `wait` passes, and a proxy holds back the grant's message. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { longLimit } from "../../support/longLimit.js"
import { longTtl } from "../../support/longTtl.js"
import { redisUrl } from "../../support/needs.js"
import { isFree, newKey, untilFound, untilWaiting } from "../../support/processes.js"
import { startProxy } from "../../support/proxy.js"
import { serve } from "../../support/services.js"

it.effect("R74: Of two calls whose `wait` passes, the one that Redis has just granted the lock runs its job", () =>
  Effect.gen(function*() {
    const [key, port] = [yield* newKey, Number(new URL(redisUrl()).port)]
    const proxy = yield* Effect.acquireRelease(Effect.promise(() => startProxy(port)), (it) => Effect.promise(it.close))
    const options = { ttl: longTtl, commandTimeout: longLimit }
    const { dlock: holder } = yield* serve(redisUrl(), options)
    const { dlock } = yield* serve(proxy.url, options)
    yield* untilFound(Effect.orDie(dlock.health), ({ isSubscribed }) => isSubscribed)
    const lock = yield* holder.once(key, { metadata: "first" })
    const queue = (place: number) =>
      Effect.tap(
        Effect.forkChild(dlock.withLock(Effect.succeed("ran"), key, { wait: 200 })),
        () => untilWaiting(dlock, key, place)
      )
    const [granted, next] = [yield* queue(1), yield* queue(2)]
    proxy.onlySubscribers().stall()
    yield* lock.release
    yield* TestClock.adjust(200)
    assert.strictEqual(yield* Fiber.join(granted), "ran")
    assert.deepInclude({ ...yield* Effect.flip(Fiber.join(next)) }, { reason: "Timeout", holder: "first" })
    assert.isTrue(yield* isFree(holder, key))
    proxy.onlySubscribers().heal({ deliver: true })
  }))
