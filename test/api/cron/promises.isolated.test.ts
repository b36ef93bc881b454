/** `locks.cron`, under fake timers. The first tick comes a minute after the start. */
import { afterEach, assert, beforeEach, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { once } from "node:events"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

const each = "* * * * *"
const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1000)

const setup = (layer: Layer.Layer<Dlock.Dlock, unknown> = Dlock.layerMemory) => {
  const lines: Array<string> = []
  const log = (line: string) => void lines.push(line)
  return { lines, locks: DlockPromise.make(layer, { logger: { info: log, warn: log, error: log } }) }
}

it("The job runs at each tick, inside its lock, until `stop`. An exception is logged", async () => {
  const { lines, locks } = setup()
  const seen: Array<unknown> = []
  const { stop } = locks.cron("k", each, async ({ attempt, fencingToken, scheduledAt }) => {
    const { lastFencingToken } = await locks.inspect("k")
    seen.push([scheduledAt.getTime(), attempt, fencingToken === lastFencingToken])
    await locks.withLock("k", () => {})
  }, plainCron)
  await pass(130)
  await stop()
  await pass(60)
  assert.deepStrictEqual(seen, [[60_000, 1, true], [120_000, 1, true]])
  const refusal = /A cron job failed.*TypeError.*tried to lock its own key "k"/s
  assert.deepStrictEqual(lines.map((line) => refusal.test(line)), [true, true])
  await locks.close()
  assert.strictEqual(vi.getTimerCount(), 0)
})

it("R88: `retry`, `listCrons` and `rerun` work as with Effect", async () => {
  const { locks } = setup()
  const attempts: Array<number> = []
  const job = ({ attempt }: DlockPromise.CronContext) => assert.isAbove(attempts.push(attempt), 2)
  locks.cron("k", each, job, { ...plainCron, retry: { times: 1, delay: "10 seconds" } })
  assert.isFalse(await locks.rerun("k"))
  await pass(65)
  assert.deepInclude((await locks.listCrons())[0], { key: "k", state: "Failed", attempt: 1, retryAt: new Date(70_000) })
  await pass(10)
  assert.isTrue(await locks.rerun("k"))
  await pass(1)
  assert.deepInclude((await locks.listCrons())[0], { state: "Succeeded", attempt: 3, latestTick: new Date(60_000) })
  assert.match(await locks.rerun("other").then(String, String), /^TypeError: .*found no cron job "other"/)
  await locks.close()
  assert.deepStrictEqual([attempts, vi.getTimerCount()], [[1, 2, 3], 0])
})

type Job = (signal: AbortSignal, locks: DlockPromise.Instance) => Promise<unknown>

const step = () => new Promise((resolve) => setTimeout(resolve, 1_000))
const steps = async (signal: AbortSignal) => {
  for (let i = 0; i < 5 && !signal.aborted; i++) await step()
}

const combined = (signal: AbortSignal) => AbortSignal.any([signal, new AbortController().signal])

/** A Node that does not reads the source of a combined signal itself, which looks like a check by the job. */
const listsDependents = (): boolean => {
  const { signal } = new AbortController()
  combined(signal)
  return Object.getOwnPropertySymbols(signal).some(({ description }) => description === "kDependantSignals")
}

const lateListener = "listens to a combined signal only after the abort"

const finishing: Record<string, Job> = {
  "ignores its signal": () => step().then(step).then(step),
  "has checked its signal before its last step": async (signal) => {
    signal.throwIfAborted()
    await step().then(step).then(step)
  },
  "has checked a combined signal before its last step": async (signal) => {
    const any = combined(signal)
    any.throwIfAborted()
    await step().then(step).then(step)
    return any
  },
  [lateListener]: async (signal) => {
    const any = combined(signal)
    await step().then(step)
    any.addEventListener("abort", () => {})
    await step()
  },
  "passes its signal to a lock, whose job finishes": (signal, locks) =>
    locks.withLock("inner", (lock) => steps(lock.signal), { signal })
}

const unfinished: Record<string, Job> = {
  "throws": (signal) => once(signal, "abort").then(() => signal.throwIfAborted()),
  "finds its signal aborted and returns": steps,
  "finds a combined signal aborted and returns": (signal) => steps(combined(signal)),
  "finds a twice combined signal aborted and returns": (signal) => steps(combined(combined(signal))),
  "catches the error of a call with its signal": (signal, locks) =>
    once(signal, "abort").then(() => locks.withLock("inner", step, { signal })).catch(() => {}),
  "passes its signal on to a job that returns early": (signal, locks) =>
    locks.withLock("inner", (lock) => steps(lock.signal), { signal, abortJob: true })
}

for (const [jobs, isDone] of [[finishing, true], [unfinished, false]] as const) {
  it.for(Object.entries(jobs))(
    `R72: After \`stop\`, a job that %s ${isDone ? "is done" : "restarts"}`,
    async ([name, job], { skip }) => {
      skip(name === lateListener && !listsDependents())
      const { lines, locks } = setup()
      const { stop } = locks.cron("k", each, ({ signal }) => job(signal, locks), plainCron)
      await pass(61.5)
      await Promise.all([stop(), pass(5)])
      const attempts: Array<number> = []
      locks.cron("k", each, ({ attempt }) => attempts.push(attempt), { recover: true, maxRun: Infinity })
      await pass(10)
      await locks.close()
      assert.deepStrictEqual(attempts, isDone ? [] : [2])
      assert.strictEqual(lines.join().includes("cut short"), !isDone)
      assert.notInclude(lines.join(), "failed")
    }
  )
}

it("R72: A job that returns early after `maxRun` has not succeeded", async () => {
  const { lines, locks } = setup()
  locks.cron("k", each, ({ signal }) => steps(signal), { maxRun: 1_500, recover: false })
  await pass(70)
  assert.match(await locks.metrics(), /^dlock_cron_failing\{key="k"\} 1$/m)
  await locks.close()
  assert.deepStrictEqual(lines.map((line) => line.includes("exceeded `maxRun`")), [true])
})

it("`close` aborts the signal, and waits for the job, which can still make calls", async () => {
  const { locks } = setup()
  const events: Array<string> = []
  locks.cron("k", each, async ({ signal }) => {
    await once(signal, "abort")
    await new Promise((resolve) => setTimeout(resolve, 2_000))
    await locks.withLock("other", () => events.push(signal.reason.name))
  }, plainCron)
  await pass(61)
  await Promise.all([locks.close().then(() => events.push("closed")), pass(3)])
  assert.deepStrictEqual(events, ["AbortError", "closed"])
})

it("`close` waits for a job that hangs until `maxRun` frees its key", async () => {
  const { locks } = setup()
  let [reason, closedAt] = ["", 0]
  const hangs = ({ signal }: DlockPromise.CronContext) =>
    new Promise(() => signal.onabort = () => reason = signal.reason.name)
  locks.cron("k", each, hangs, { maxRun: 5_000, ttl: 3_000, recover: false })
  await pass(66)
  await Promise.all([locks.close().then(() => closedAt = Date.now()), pass(10)])
  assert.deepStrictEqual([reason, Math.floor(closedAt / 1000)], ["TimeoutError", 68])
})

it("`close` cancels the call for which an abandoned run waits", async () => {
  const { locks } = setup()
  const other = await locks.acquire("other", { ttl: "1 hour" })
  let result: unknown
  const call = () => locks.withLock("other", () => result = "ran")
  // `maxRun` cancels the first call, but not one that begins after it.
  const job = () => call().catch(call).catch((error) => result = error)
  locks.cron("k", each, job, { maxRun: 5_000, ttl: 3_000, recover: false })
  await pass(61)
  await Promise.all([locks.close(), pass(10).then(() => other.release()).then(() => pass(1))])
  assert.instanceOf(result, DlockPromise.BackendError)
})

it("A job that returns an effect fails, and one that returns an `Exit` does not", async () => {
  const { lines, locks } = setup()
  locks.cron("unrun", each, () => Effect.log("never"), plainCron)
  locks.cron("run", each, () => Effect.runPromiseExit(Effect.void), plainCron)
  await pass(61)
  await locks.close()
  assert.deepStrictEqual(lines.map((line) => /failed: "unrun".*has returned an effect/s.test(line)), [true])
})

it.for(["stop", "close"])("Inside the job, `%s` does not wait", async (how) => {
  const { locks } = setup()
  let runs = 0
  const handle: DlockPromise.CronHandle = locks.cron("k", each, async () => {
    await (how === "stop" ? handle.stop() : locks.close())
    runs++
  }, plainCron)
  await pass(130)
  await locks.close()
  assert.strictEqual(runs, 1)
})

it("Inside the job, `stop` cancels that run too", async () => {
  const { locks } = setup()
  const aborted: Array<boolean> = []
  const handle: DlockPromise.CronHandle = locks.cron("k", each, async ({ signal }) => {
    aborted.push(signal.aborted)
    await handle.stop()
    aborted.push(signal.aborted)
  }, plainCron)
  await pass(61)
  await locks.close()
  assert.deepStrictEqual(aborted, [false, true])
})

it.for([[Infinity, 10], [3, 4]] as const)(
  "A job with `recover` that causes its own shutdown, and throws after %d attempts, starts %d times in 10 restarts",
  async ([limit, starts]) => {
    const { locks } = setup()
    const attempts: Array<number> = []
    const job = async ({ attempt, signal }: DlockPromise.CronContext) => {
      attempts.push(attempt)
      if (attempt > limit) throw new Error("giving up on this tick")
      await once(signal, "abort")
      signal.throwIfAborted()
    }
    for (let restarts = 0; restarts < 10; restarts++) {
      const { stop } = locks.cron("k", each, job, { recover: true, maxRun: Infinity })
      await pass(restarts === 0 ? 61 : 1)
      await stop()
    }
    await locks.close()
    assert.lengthOf(attempts, starts)
  }
)

it("After the machine has slept, a job in memory is late by that time", async () => {
  const { locks } = setup()
  const lateness: Array<number> = []
  locks.cron("k", each, ({ scheduledAt }) => lateness.push(Date.now() - +scheduledAt), plainCron)
  await pass(61)
  vi.setSystemTime(Date.now() + 8 * 3_600_000)
  await pass(120)
  await locks.close()
  assert.deepStrictEqual(lateness, [0, 8 * 3_600_000, 8 * 3_600_000])
})

it("A layer that fails is logged and built again every 5 seconds", async () => {
  let [builds, runs] = [0, 0]
  const flaky = Layer.effectDiscard(
    Effect.suspend(() => ++builds < 4 ? Effect.fail(new Error("no secret yet")) : Effect.void)
  )
  const { lines, locks } = setup(Layer.provide(Dlock.layerMemory, flaky))
  locks.cron("k", each, () => runs++, plainCron)
  await pass(11)
  assert.deepStrictEqual(lines.map((line) => /cannot start.*"k".*no secret yet/s.test(line)), [true, true, true])
  await pass(50)
  await locks.close()
  assert.deepStrictEqual([builds, runs], [4, 1])
})

it.for(["stop", "close"])("`%s` ends those retries at once", async (how) => {
  const { locks } = setup(Layer.provide(Dlock.layerMemory, Layer.effectDiscard(Effect.fail("broken"))))
  const { stop } = locks.cron("k", each, () => {}, plainCron)
  await pass(1)
  await Promise.all([how === "stop" ? stop() : locks.close(), pass(0.1)])
  assert.strictEqual(vi.getTimerCount(), 0)
})

it("It throws for an invalid argument, for an unknown option, and after `close`", async () => {
  const { lines, locks } = setup()
  const job = () => {}
  assert.throws(() => locks.cron("", each, job, plainCron), DlockPromise.InvalidKeyError)
  assert.throws(() => locks.cron("k", "0 3 30 2 *", job, plainCron), TypeError, /no date/)
  assert.throws(() => locks.cron("k", each, Object({}), plainCron), TypeError, /must be a function/)
  assert.throws(() => locks.cron("k", each, job, { ...plainCron, ttl: 0 }), TypeError, /`ttl`/)
  assert.throws(() => locks.cron("k", each, job, Object({})), TypeError, "needs the options `maxRun` and `recover`")
  const misspelt = Object({ timezone: "Europe/Berlin" })
  assert.throws(
    () => locks.cron("k", each, job, misspelt),
    TypeError,
    "no option `timezone`. Its options are `timeZone`"
  )
  await Promise.all([locks.close(), pass(1)])
  assert.isEmpty(lines)
  assert.throws(() => locks.cron("k", each, job, plainCron), DlockPromise.BackendError, /closed/)
})

it.for([[1, 60], [100, 1]] as const)("%i jobs run in the very millisecond of their tick", async ([jobs, rounds]) => {
  for (let round = 0; round < rounds; round++) {
    // The error of a float grows with the date, and differs with each start of the monotonic clock.
    vi.useRealTimers().useFakeTimers({ now: new Date("2030-01-01T02:59:00Z") })
    const { locks } = setup()
    let runs = 0
    for (let i = 0; i < jobs; i++) locks.cron(`job-${i}`, "0 3 * * *", () => runs++, plainCron)
    await vi.advanceTimersByTimeAsync(59_999)
    assert.strictEqual(runs, 0)
    await vi.advanceTimersByTimeAsync(1)
    assert.strictEqual(runs, jobs)
    await locks.close()
  }
})

it("A job keeps its schedule where only `Date` is frozen", async () => {
  vi.useRealTimers().useFakeTimers({ now: 900, toFake: ["Date"] })
  await using locks = setup().locks
  const ticks: Array<number> = []
  await new Promise<void>((done) =>
    locks.cron("k", "* * * * * *", ({ scheduledAt }) => ticks.push(+scheduledAt) > 1 && done(), plainCron)
  )
  assert.isAbove(ticks[1]!, ticks[0]!)
})

it("A job that runs by hand under `withLock` delays the tick, and does not replace it", async () => {
  await using locks = setup().locks
  const events: Array<string> = []
  locks.cron("k", each, () => events.push("tick"), plainCron)
  const byHand = () => new Promise((resolve) => setTimeout(resolve, 70_000)).then(() => events.push("by hand"))
  await Promise.all([locks.withLock("k", byHand), pass(80)])
  assert.deepStrictEqual(events, ["by hand", "tick"])
})

it("After `stop`, the same key catches up on its tick, and a new key does not", async () => {
  await using locks = setup().locks
  const { stop } = locks.cron("k", each, () => {}, plainCron)
  await pass(1).then(stop).then(() => pass(70))
  const ran: Array<string> = []
  for (const key of ["k", "renamed"]) locks.cron(key, each, () => ran.push(key), plainCron)
  await pass(10)
  assert.deepStrictEqual(ran, ["k"])
})

it("Jobs of one instance that share a key get one warning, after a second", async () => {
  const [{ lines, locks }, other] = [setup(), setup()]
  for (const hour of [1, 2, 3]) locks.cron("backup", `0 ${hour} * * *`, () => {}, plainCron)
  other.locks.cron("backup", each, () => {}, plainCron)
  await pass(0.9)
  assert.isEmpty(lines)
  await pass(5)
  await Promise.all([locks.close(), other.locks.close()])
  assert.deepStrictEqual([lines.map((line) => /Two cron jobs.*"backup"/.test(line)), other.lines], [[true], []])
})

const replacements: Record<string, (old: DlockPromise.CronHandle, add: () => DlockPromise.CronHandle) => unknown> = {
  "after `stop`": (old, add) => void old.stop().then(add),
  "without awaiting `stop`": (old, add) => [old.stop(), add()],
  "twice": (old, add) => [old.stop(), add().stop(), add()],
  "before `stop`, again and again": async (old, add) => {
    for (let i = 0; i < 4; i++) {
      const next = add()
      await pass(0.7)
      void old.stop()
      old = next
    }
  }
}

it.for(Object.entries(replacements))("A running job that is replaced %s gets no such warning", async ([, replace]) => {
  const { lines, locks } = setup()
  const add = () => locks.cron("k", each, () => new Promise((resolve) => setTimeout(resolve, 5_000)), plainCron)
  const old = add()
  await pass(61)
  await replace(old, add)
  await pass(10)
  await locks.close()
  assert.notInclude(lines.join(), "Two cron jobs")
})
