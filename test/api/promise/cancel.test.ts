/** What `cancel` does to a promise job. */
import { assert, it } from "@effect/vitest"
import { DlockPromise } from "../../../src/index.js"
import { World } from "../lifetime/search.js"
import { manualJob, rejectionOf, test, untilAborted } from "./support.js"

test("G120, R84: It aborts the job's signal, and stops the calls inside the job", async ({ a, b, key }) => {
  const [inner, limit] = [manualJob(), a.semaphore(key, { permits: 1 })]
  const outer = Promise.withResolvers<{ readonly signal: AbortSignal; readonly call: Promise<unknown> }>()
  const error = rejectionOf(a.fanout(key, ({ signal }) => {
    const call = rejectionOf(limit.withPermits(1, (context) => (void inner.run(context), untilAborted(context.signal))))
    outer.resolve({ signal, call })
    return call
  }))
  await inner.started
  assert.isTrue(await b.cancel(key))
  assert.instanceOf(await error, DlockPromise.FanoutError)
  assert.deepInclude(await error, { id: key, reason: "Cancelled" })
  const { call, signal } = await outer.promise
  assert.strictEqual(String(signal.reason), "AbortError: The shared job must stop, because it was cancelled")
  assert.strictEqual(await call, signal.reason)
  assert.strictEqual(await limit.available(), 1)
})

for (const options of [{}, { keep: 60_000 }]) {
  test(`R90: It hits a call with ${JSON.stringify(options)} that its process has just made`, async ({ a, key }) => {
    const error = rejectionOf(a.fanout(key, ({ signal }) => untilAborted(signal), options))
    assert.isTrue(await a.cancel(key))
    assert.propertyVal(await error, "reason", "Cancelled")
  })
}

it("R90: A cancelled refresh leaves the stale result, and is not logged", async () => {
  const world = new World()
  const [locks, job] = [await world.instance("a"), manualJob<string>()]
  const get = (job: DlockPromise.Job<DlockPromise.FanoutContext, string>) =>
    locks.fanout("id", job, { keep: 1_000, stale: "1 hour" })
  const calls = (async () => {
    await get(() => "stale")
    await world.sleep(2_000)
    await get(job.run)
    await job.started
    return [await locks.cancel("id"), await get(job.run)]
  })()
  await world.elapse(2_500)
  assert.deepStrictEqual([await calls, world.logs], [[true, "stale"], []])
})
