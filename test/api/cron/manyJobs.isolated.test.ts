/** Many jobs on one tick, by the real clock. bench/cron.ts has their throughput. */
import { assert, it, onTestFinished } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"
import { admitInTurns } from "../../../src/internal/cron/admission.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { redisUrl } from "../../support/needs.js"
import { plainCron } from "../../support/plainCron.js"
import { until, waitFor } from "../../support/until.js"

const logger = { info: () => {}, warn: () => {}, error: () => {} }

/** An instance with that many jobs, whose ticks are `seconds` apart. */
const host = (count: number, seconds: number, job: (index: number, signal: AbortSignal) => unknown) => {
  const locks = DlockPromise.make({ url: redisUrl(), logger, prefix: randomUUID() })
  onTestFinished(() => locks.close())
  for (let i = 0; i < count; i++) {
    locks.cron(`job:${i}`, `*/${seconds} * * * * *`, ({ signal }) => job(i, signal), plainCron)
  }
  return locks
}

it("R73: Timers run between jobs that compute", async () => {
  const called = new Set<number>()
  let [inARow, most] = [0, 0]
  host(12, 10, (index) => {
    called.add(index)
    most = Math.max(most, ++inARow)
    setTimeout(() => inARow = 0)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 51)
  })
  await waitFor(() => called.size === 12, 60_000)
  // Effect can defer an admitted job to the next turn.
  assert.isAtMost(most, 2)
})

it("R73: Jobs that are still running keep no other job waiting", async () => {
  const running = new Set<number>()
  const locks = host(100, 1, (index, signal) => running.add(index) && once(signal, "abort"))
  await waitFor(() => running.size === 100, 60_000)
  assert.strictEqual((await locks.inspect("job:99")).used, 1)
})

it.live("R73: Jobs whose server does not respond delay neither another job nor their own shutdown", () =>
  Effect.gen(function*() {
    const store = yield* (yield* Memory.makeServer()).connect("host")
    const stuck = new Set<string>()
    const advance: typeof store.advance = (key, offer) =>
      Effect.tap(store.advance(key, offer), ({ now, record }) => {
        if (key === "healthy" || offer !== undefined || record === undefined || now < record.next) return Effect.void
        stuck.add(key)
        return Effect.never
      })
    const dlock = yield* Assembly.make({ ...store, advance }, {}, undefined, yield* admitInTurns)
    const runs: Array<string> = []
    const add = (key: string) =>
      Layer.build(Singleton.cron(key, "* * * * * *", Effect.sync(() => runs.push(key)), plainCron))
    yield* Effect.gen(function*() {
      for (let i = 0; i < 100; i++) yield* add(`job:${i}`)
      yield* until(() => stuck.size === 100)
      yield* add("healthy")
      yield* until(() => runs.length > 0)
    }).pipe(Effect.scoped, Effect.provideService(Dlock.Dlock, dlock))
    assert.deepStrictEqual([...new Set(runs)], ["healthy"])
  }))
