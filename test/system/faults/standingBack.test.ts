/** R81 (standing back) on Redis, where the jobs of a tick are admitted in turns. test/api/cron has its rules. */
import { assert, describe, it } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import { setTimeout } from "node:timers/promises"
import type { TestContext } from "vitest"
import { startProxy } from "../../support/proxy.js"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"

const setUp = async ({ onTestFinished }: TestContext) => {
  const server = await startRedis()
  onTestFinished(() => server.stop())
  return async (delayMillis = 0) => {
    const proxy = await startProxy(server.port)
    onTestFinished(() => proxy.close())
    proxy.delay(delayMillis)
    const locks = DlockPromise.make({ url: proxy.url, logger: { info() {}, warn() {}, error() {} } })
    onTestFinished(() => locks.close())
    await locks.withLock("warm", () => {})
    return locks
  }
}

// Not concurrent: the burst of 200 jobs would use up the head start in the other test.
describe("R81: on Redis", () => {
  it("A process whose job has failed leaves the next ticks to one that is further away", async (context) => {
    const connect = await setUp(context)
    const [near, far] = [await connect(), await connect(10)]
    const runs: Array<string> = []
    near.cron("k", "*/4 * * * * *", () => Promise.reject(runs.push("sick")))
    await waitFor(() => runs.length)
    far.cron("k", "*/4 * * * * *", () => runs.push("healthy"))
    await waitFor(() => runs.length >= 3)
    assert.deepStrictEqual(runs, ["sick", "healthy", "healthy"])
  })

  it("A process that is alone loses no tick of 200 jobs that have all failed", async (context) => {
    const locks = await (await setUp(context))()
    const ticks = Array.from({ length: 200 }, (): Array<number> => [])
    ticks.forEach((own, i) =>
      locks.cron(`job ${i}`, "*/4 * * * * *", async ({ scheduledAt }) => {
        const run = own.push(scheduledAt.getTime() / 4_000)
        await setTimeout(50)
        if (run === 1) throw new Error("the database is down")
      }, { recover: true })
    )
    await waitFor(() => ticks.every((own) => own.length >= 2))
    assert.deepStrictEqual(ticks.map(([first, second]) => second! - first!), ticks.map(() => 1))
  })
})
