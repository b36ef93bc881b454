/** `fanout` as a cache, for promises. */
import { assert, describe, it } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import { randomUUID } from "node:crypto"
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises"
import { copyOf } from "../../../src/internal/flight/copy.js"
import { collectGarbage } from "../../support/garbage.js"
import { longTtl } from "../../support/longTtl.js"
import { sharedRedis } from "../../support/needs.js"
import { manualJob, rejectionOf, test, untilAborted } from "./support.js"

type Job = DlockPromise.Job<DlockPromise.FanoutContext, string>

const keep = "1 hour"

const connect = () => DlockPromise.make({ ...sharedRedis(), ttl: longTtl })

describe("the cache for promises", () => {
  test("G97: After `maxRun`, neither the id nor `close` waits for a job that ignores its signal", async ({ a, key }) => {
    const job = manualJob()
    const error = await rejectionOf(a.fanout(key, job.run, { maxRun: 50, linger: "1 hour" }))
    assert.instanceOf(error, DlockPromise.FanoutError)
    assert.isTrue((await job.started).aborted)
    assert.strictEqual(await a.fanout(key, () => 2), 2)
    await a.close()
  })

  const lateJobs = {
    "never takes its signal": [(work) => () => work(), "charged"],
    "has taken its signal": [(work) => ({ signal }) => work(signal), "ran again"],
    "takes its signal at its end": [(work) => (context) => work().finally(() => context.signal), "ran again"]
  } satisfies Record<string, [(work: (signal?: AbortSignal) => Promise<string>) => Job, string]>
  for (const [name, [jobOf, expected]] of Object.entries(lateJobs)) {
    test(`R35: If all callers of a job that ${name} have left, the next gets "${expected}"`, async ({ a, b, key }) => {
      const [started, charged] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()]
      const [caller, inner] = [new AbortController(), manualJob()]
      const work = () => (started.resolve(), charged.promise)
      const calls = [[key, jobOf(work)], [`${key}:witness`, inner.run]] as const
      const left = calls.map(([id, job]) => rejectionOf(a.fanout<unknown>(id, job, { keep, signal: caller.signal })))
      await Promise.all([started.promise, inner.started])
      caller.abort()
      // Both jobs are cancelled in this order, and only the second shows it.
      await Promise.all([...left, untilAborted(await inner.started)])
      inner.resolve()
      charged.resolve("charged")
      assert.strictEqual(await b.fanout(key, () => "ran again", { keep }), expected)
    })
  }

  test("R60: A success after `maxRun` is not cached, although the job never took its signal", async ({ a, b, key }) => {
    const charged = Promise.withResolvers<string>()
    await rejectionOf(a.fanout(key, () => charged.promise, { keep, maxRun: 50 }))
    charged.resolve("late")
    await nextTurn()
    assert.strictEqual(await b.fanout(key, () => "ran again", { keep }), "ran again")
  })

  test("G98: Callers that reject the cached result share one run", async ({ a, b, key }) => {
    let runs = 0
    const job = () => ++runs
    await a.fanout(key, job, { keep: "1 hour" })
    const calls = [a, b, a, b].map((locks) => locks.fanout(key, job, { keep: "1 hour", accept: (run) => run !== 1 }))
    assert.deepStrictEqual(await Promise.all(calls), [2, 2, 2, 2])
  })

  for (const forgets of [false, true]) {
    test(`After a write, warming caches the ${forgets ? "new row after `forget`" : "row of an older run"}`, async (setup) => {
      const { a, b, following, key } = setup
      const older = manualJob<string>()
      const visitor = a.fanout(key, older.run, { keep: "1 hour" })
      await older.started
      if (forgets) await b.forget(key)
      const warmed = b.fanout(key, () => "new", { keep: "1 hour", accept: () => false })
      await following(1)
      older.resolve("old")
      await Promise.all([visitor, warmed])
      assert.strictEqual(await a.fanout(key, () => "missed", { keep: "1 hour" }), forgets ? "new" : "old")
    })
  }

  test("G102: One caller's rejection does not make the others wait for its job", async ({ a, key }) => {
    await a.fanout(key, () => "old", { keep: "1 hour" })
    // The job waits for the other call, which therefore cannot have waited for the job.
    const job = async () => `after ${await a.fanout(key, () => "other", { keep: "1 hour" })}`
    assert.strictEqual(await a.fanout(key, job, { keep: "1 hour", accept: () => false }), "after old")
  })

  test("Callers that share a hit get equal values with no object in common", async ({ a, key }) => {
    const text = `{"rows":[{"tags":[]},null],"__proto__":{"isAdmin":true}}`
    const call = () => a.fanout(key, (): unknown => JSON.parse(text), { keep: "1 hour" })
    const objectsIn = (json: unknown): Array<unknown> =>
      typeof json === "object" && json !== null ? [json, ...Object.values(json).flatMap(objectsIn)] : []
    await call()
    const values = await Promise.all([call(), call(), call()])
    assert.deepStrictEqual(values.map((value) => JSON.stringify(value)), [text, text, text])
    assert.strictEqual(new Set(values.flatMap(objectsIn)).size, 3 * 5)
  })

  it("A value is copied however deeply it is nested", () => {
    let [depth, copy]: [number, unknown] = [0, copyOf(JSON.parse("[".repeat(50_000) + "]".repeat(50_000)))]
    for (; Array.isArray(copy); depth++) copy = copy[0]
    assert.strictEqual(depth, 50_000)
  })

  it("R56: A short program runs the refresh that it has claimed before it closes", async () => {
    const key = randomUUID()
    const run = async (result: string) => {
      const locks = connect()
      const job = () => sleep(50, result)
      return await locks.fanout(key, job, { keep: () => result === "old" ? 10 : "1 hour", stale: "1 hour" })
        .finally(locks.close)
    }
    await run("old")
    await sleep(20)
    assert.deepStrictEqual([await run("new"), await run("newer")], ["old", "new"])
  })

  it("R61: A job that calls its own id fails at once, also through another instance", async () => {
    const [key, a, b] = [randomUUID(), connect(), connect()]
    for (const inner of [a, b]) {
      const error = await rejectionOf(a.fanout(key, () => inner.fanout(key, () => 1)))
      assert.deepInclude(error as object, { _tag: "FanoutError", reason: "Abandoned" })
    }
    await Promise.all([a.close(), b.close()])
  })

  test("R61: A job that does not wait for a call of its own id can start it after an `await`", async ({ a, key }) => {
    for (const options of [{}, { keep: 60_000 }]) {
      let inner: Promise<string> | undefined
      const outer = await a.fanout(key, async () => {
        await Promise.resolve()
        inner = a.fanout(key, () => "inner", options)
        await nextTurn()
        return "outer"
      }, options)
      assert.deepStrictEqual([outer, await inner], ["outer", "outer"])
    }
  })

  for (const form of ["fanout", "withLock", "singleton"] as const) {
    test(`A job of \`${form}\` that schedules the next call does not keep the earlier ones`, async ({ a, key }) => {
      const jobs: Array<WeakRef<object>> = []
      const kept = await new Promise<number>((resolve) => {
        const countKept = async () => {
          // A new `WeakRef` keeps its target until the end of the turn.
          await nextTurn()
          collectGarbage()
          resolve(jobs.filter((job) => job.deref() !== undefined).length)
        }
        const call = () => {
          const job = () => void setTimeout(() => called.then(jobs.length < 50 ? call : countKept))
          jobs.push(new WeakRef(job))
          const called = a[form](key, job)
        }
        call()
      })
      assert.isBelow(kept, 10)
    })
  }
})
