/** What the cron recipes log at a shutdown, and where a retry belongs. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import { TestClock } from "effect/testing"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { vi } from "vitest"
import { cronJob } from "../../examples/cron.js"
import { onTick } from "../../examples/promiseCron.js"
import { longTtl } from "../support/longTtl.js"
import { redisUrl } from "../support/needs.js"
import { spyOnErrors } from "./support.js"

const dropped = "A scheduled job was interrupted: report failed to finish before the shutdown"

describe("with Effect", () => {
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

  it("A second call after a failure skips the job", async () => {
    const errors = spyOnErrors()
    await using locks = makeLocks()
    const job = vi.fn(() => Promise.reject(new Error("down")))
    await onTick(locks, "report", job)
    await onTick(locks, "report", job)
    assert.deepStrictEqual([job.mock.calls.length, errors.length], [1, 1])
  })
})
