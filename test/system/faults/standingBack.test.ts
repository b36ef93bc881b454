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

describe.concurrent("R81: on Redis", () => {
  it("A process whose job has failed leaves the next ticks to one that is further away", async (context) => {
    const connect = await setUp(context)
    const [near, far] = [await connect(), await connect(20)]
    const runs: Array<string> = []
    near.cron("k", "*/2 * * * * *", () => Promise.reject(runs.push("sick")))
    await waitFor(() => runs.length)
    far.cron("k", "*/2 * * * * *", () => runs.push("healthy"))
    await waitFor(() => runs.length >= 4)
    assert.deepStrictEqual(runs, ["sick", "healthy", "healthy", "healthy"])
  })

  it("A process that is alone loses no tick of 200 jobs that have all failed", async (context) => {
    const locks = await (await setUp(context))()
    const from = Math.ceil(Date.now() / 3_000 + 0.5) * 3_000
    const ticks = Array.from({ length: 200 }, (): Array<number> => [])
    ticks.forEach((own, i) =>
      locks.cron(`job ${i}`, "*/3 * * * * *", async ({ scheduledAt }) => {
        const tick = (scheduledAt.getTime() - from) / 3_000
        if (tick >= 0) own.push(tick)
        await setTimeout(50)
        if (tick === 0) throw new Error("the database is down")
      }, { recover: true })
    )
    await waitFor(() => ticks.every((own) => own.length >= 3))
    assert.deepStrictEqual(ticks.map((own) => own.slice(0, 3)), ticks.map(() => [0, 1, 2]))
  })
})
