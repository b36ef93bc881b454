/** Options can last for 365 days, but a timer counts only 24.8. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { sleep } from "../../../src/internal/timing/clock.js"
import { day, now, test } from "../../support/virtualProcesses.js"

for (const days of [24, 25, 365]) {
  const millis = days * day

  test(`A lock with a ttl of ${days} days is renewed in time`, (start) =>
    Effect.gen(function*() {
      const { dlock, lastPause } = yield* start({ ttl: millis })
      const lock = yield* dlock.once("k")
      yield* Effect.andThen(sleep(2 * millis), lock.check)
      assert.closeTo(lastPause(), millis / 3, 1)
    }))

  test(`A \`maxHold\` of ${days} days ends the job then`, (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start({ ttl: 365 * day })
      const error = yield* Effect.flip(dlock.withLock(Effect.never, "k", { maxHold: millis }))
      assert.deepStrictEqual([error._tag, yield* now], ["LockLostError", millis])
    }))

  test(`A \`maxRun\` of ${days} days ends a shared job then`, (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start({ ttl: 365 * day })
      const error = yield* Effect.flip(dlock.fanout("k", Effect.never, { maxRun: millis }))
      assert.deepStrictEqual([error._tag, yield* now], ["FanoutError", millis])
    }))
}

for (const [days, kept] of [[364, 364], [366, 365], [Infinity, 365]] as const) {
  test(`A result stays for ${kept} days if the function \`keep\` returns ${days}`, (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      let runs = 0
      const call = dlock.fanout("k", Effect.sync(() => ++runs), { keep: () => days * day })
      yield* Effect.andThen(call, sleep(kept * day - 5))
      assert.deepStrictEqual([yield* call, yield* Effect.delay(call, 10)], [1, 2])
    }))
}
