/** The five cron recipes of 4.7 keep working. The files beside this one are what users have copied, so do not change them. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Layer } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import { TestClock } from "effect/testing"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { onTestFinished, vi } from "vitest"
import { spyOnErrors } from "../../../docs/recipes/support.js"
import { longTtl } from "../../../support/longTtl.js"
import { redisUrl } from "../../../support/needs.js"
import { cronJob } from "./cron.js"
import { byFirst, byLeader } from "./docComment.js"
import { onTick } from "./promiseCron.js"
import { nightly } from "./shop.js"

const dropped = "A scheduled job was interrupted: report failed to finish before the shutdown"

describe("with Effect", () => {
  const schedules: Readonly<Record<string, Effect.Effect<unknown, unknown, Dlock.Dlock>>> = {
    cronJob: cronJob("report", "0 3 * * *", Effect.log("cleaning up")),
    byLeader: Layer.launch(byLeader),
    byFirst,
    nightly
  }

  for (const [name, schedule] of Object.entries(schedules)) {
    it.effect(`\`${name}\` runs the job once a night`, () =>
      Effect.gen(function*() {
        const lines: Array<string> = []
        const host = schedule.pipe(TestEdition.loggedTo(({ message }) => void lines.push(String(message))))
        // A standby would send 50,000 heartbeats in that time.
        yield* Effect.replicateEffect(Effect.forkChild(host), name === "byLeader" ? 1 : 3)
        yield* TestClock.adjust("2 days")
        assert.match(lines.join(), /^(cleaning up|the nightly report),\1$/)
      }).pipe(Effect.provide(Dlock.layerMemoryOptions({ ttl: "1 hour" }))))
  }

  /** Two hosts reach their first tick, and shut down after that time. Returns their log. */
  const logOf = (job: Effect.Effect<void, unknown>, minutes: number) =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      const host = cronJob("report", "1 0 * * *", job).pipe(
        TestEdition.loggedTo(({ message }) => void lines.push(String(message)))
      )
      const hosts = yield* Effect.forkChild(Effect.all([host, host], { concurrency: 2 }))
      yield* TestClock.adjust((1 + minutes) * 60_000)
      yield* Fiber.interrupt(hosts)
      return lines
    }).pipe(Effect.provide(Dlock.layerMemory))

  it.effect.each(
    [
      ["during the job logs it once", Effect.never, 1, [dropped]],
      ["after the job logs nothing", Effect.sleep("1 second"), 1, []],
      ["after a failure adds nothing to its line", Effect.fail("down"), 1, ["report failed"]],
      ["after a timeout adds nothing to its line", Effect.never, 61, ["report failed"]]
    ] as const
  )(
    "A shutdown %s",
    ([, job, minutes, expected]) =>
      Effect.map(logOf(job, minutes), (lines) => assert.deepStrictEqual(lines, [...expected]))
  )

  it.effect("A retry inside the job runs it again", () =>
    Effect.gen(function*() {
      let runs = 0
      const job = Effect.suspend(() => ++runs < 3 ? Effect.fail("down") : Effect.void)
      assert.deepStrictEqual([yield* logOf(Effect.retry(job, { times: 3 }), 1), runs], [[], 3])
    }))

  it.effect("A retry around the singleton meets its own hold, and fails like a skipped tick", () =>
    Effect.gen(function*() {
      let runs = 0
      const job = Effect.suspend(() => Effect.fail({ _tag: "Down", run: ++runs }))
      const tick = Dlock.singleton("report", job, { wait: 0, hold: "30 seconds" })
      const { _tag } = yield* Effect.flip(Effect.retry(tick, { times: 3 }))
      assert.deepStrictEqual([_tag, runs], ["LockAcquisitionError", 1])
    }).pipe(Effect.provide(Dlock.layerMemory)))
})

describe("with promises", () => {
  const makeLocks = () => DlockPromise.make({ url: redisUrl(), prefix: randomUUID(), ttl: longTtl })

  it.each(["returns", "throws"])("A shutdown logs a running job once, if it then %s", async (ending) => {
    const errors = spyOnErrors()
    await using locks = makeLocks()
    const job = vi.fn(async (signal: AbortSignal) => {
      await once(signal, "abort")
      if (ending === "throws") signal.throwIfAborted()
    })
    const tick = onTick(locks, "report", job)
    await vi.waitUntil(() => job.mock.calls.length === 1, 20_000)
    await onTick(locks, "report", job)
    await Promise.all([locks.close(), tick])
    assert.deepStrictEqual(errors, [[dropped]])
  })

  it("A lost lock and a shutdown after the job are not logged as a dropped job", async () => {
    const errors = spyOnErrors()
    const locks = makeLocks()
    let runs = 0
    await onTick(locks, "report", async (signal) => {
      if (++runs > 1) return
      await Promise.all([once(signal, "abort"), locks.forceRelease("report")])
      signal.throwIfAborted()
    })
    await locks.close()
    assert.strictEqual(runs, 2)
    assert.notInclude(errors.join(), "A scheduled job")
  })

  it("A job that hangs is told to stop, given up and reported, and a later tick runs", async () => {
    const errors = spyOnErrors()
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    await using locks = DlockPromise.make(Dlock.layerMemory)
    const signals: Array<AbortSignal> = []
    const hung = onTick(locks, "report", (signal) => new Promise(() => signals.push(signal)))
    await Promise.all([hung, vi.advanceTimersByTimeAsync(62 * 60_000)])
    await onTick(locks, "report", async (signal) => void signals.push(signal))
    assert.deepStrictEqual(signals.map(({ aborted }) => aborted), [true, false])
    assert.strictEqual(errors.join(), "report failed,Error: The job took too long")
  })

  it("A second call after a failure skips the job", async () => {
    const errors = spyOnErrors()
    await using locks = makeLocks()
    const job = vi.fn(() => Promise.reject(new Error("down")))
    await onTick(locks, "report", job)
    await onTick(locks, "report", job)
    assert.deepStrictEqual([job.mock.calls.length, errors.length], [1, 1])
  })
})
