/** How often a cron job asks the store, with options on both sides of the constants that limit that. */
import { assert } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock, Singleton } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { plainCron } from "../../support/plainCron.js"
import { day, now, test } from "../../support/virtualProcesses.js"
import { wrapStore } from "../../support/wrapStore.js"

/** Returns the times at which the job starts. */
const schedule = (dlock: Dlock.Service, when: string, options?: Partial<Singleton.CronOptions>) => {
  const starts: Array<number> = []
  const layer = Singleton.cron("k", when, Effect.map(now, (at) => starts.push(at)), { ...plainCron, ...options })
  return Effect.as(Effect.provideService(Layer.build(layer), Dlock.Dlock, dlock), starts)
}

for (const [maxDelay, pause] of [[1_000, 500], [8_000, 4_000], [12_000, 5_000], [365 * day, 5_000]] as const) {
  test(`R71: With a \`maxDelay\` of ${maxDelay} ms, a job whose key was held starts ${pause} ms after its tick`, (start) =>
    Effect.gen(function*() {
      const [holder, { dlock }] = [yield* start(), yield* start()]
      const starts = yield* schedule(dlock, "* * * * *", { maxDelay })
      yield* Effect.andThen(holder.dlock.withLock(Effect.sleep(60_100), "k"), Effect.sleep(30_000))
      assert.deepStrictEqual(starts, [60_000 + pause])
    }))
}

for (const [minutes, pause] of [[5, 5], [30, 10]] as const) {
  test(`A job that runs every ${minutes} minutes reads its record after ${pause}`, (start) =>
    Effect.gen(function*() {
      const { cut, dlock, lastPause } = yield* start()
      yield* schedule(dlock, `*/${minutes} * * * *`)
      // The read fails, so no other command follows it at once.
      yield* Effect.andThen(Effect.delay(cut, 1), Effect.sleep(pause * 60_000))
      assert.strictEqual(lastPause(), pause * 60_000)
    }))
}

test("A job that has shut down has released its key, also on a layer with `awaitRelease: false`", () =>
  Effect.gen(function*() {
    const direct = yield* (yield* Memory.makeServer()).connect("host")
    const slow = wrapStore(direct, (command) => Effect.delay(command, 10))
    const dlock = yield* Assembly.make(slow, { awaitRelease: false })
    const used = Effect.map(direct.inspect({ kind: "lock", key: "k" }, "brief"), ({ used }) => used)
    const running = Layer.build(Singleton.cron("k", "* * * * *", Effect.never, plainCron)).pipe(
      Effect.andThen(Effect.delay(used, 61_000)),
      Effect.provideService(Dlock.Dlock, dlock),
      Effect.scoped
    )
    assert.deepStrictEqual([yield* running, yield* used], [1, 0])
  }))

test("`Singleton.cron` rejects an unknown option, instead of running on UTC", (start) =>
  Effect.gen(function*() {
    const { dlock } = yield* start()
    const misspelt = { maxDelay: "1 hour", timezone: "Europe/Berlin" } as const
    const cause = yield* Effect.flip(Effect.sandbox(schedule(dlock, "@daily", misspelt)))
    assert.match(String(Cause.squash(cause)), /^TypeError.*no option `timezone`. Its options are `timeZone`/)
  }))

const invalidRetries = [
  [3, /`retry` must be an object such as \{ times: 5, delay: "1 minute" \}, not 3/],
  [{ times: 3 }, /`retry.delay` must be/],
  [{ delay: 1_000 }, /`retry.times` must be an integer/],
  [{ times: 1.5, delay: 1_000 }, /`retry.times` must be an integer/],
  [{ attempts: 3, delay: 1_000 }, /no option `retry.attempts`/],
  [{ times: 3, delay: "2 hours" }, /`retry.delay` must be shorter than `maxDelay`/]
] as const

for (const [retry, expected] of invalidRetries) {
  test(`\`retry: ${JSON.stringify(retry)}\` is rejected`, (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      // SAFETY: JavaScript can pass anything.
      const options = { maxDelay: "1 hour", retry: retry as never } as const
      const cause = yield* Effect.flip(Effect.sandbox(schedule(dlock, "@daily", options)))
      assert.match(String(Cause.squash(cause)), expected)
    }))
}
