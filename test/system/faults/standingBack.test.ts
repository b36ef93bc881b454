/** R81 (standing back) on Redis, where the jobs of a tick are admitted in turns. test/api/cron has its rules. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise, RedisLayer } from "effect-dlock"
import { setTimeout } from "node:timers/promises"
import type { TestContext } from "vitest"
import { plainCron } from "../../support/plainCron.js"
import { startProxy } from "../../support/proxy.js"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"

/** More than one server make a quorum. */
const setUp = async ({ onTestFinished }: TestContext, count = 1) => {
  const servers = await Promise.all(Array.from({ length: count }, () => startRedis()))
  for (const server of servers) onTestFinished(() => server.stop())
  return async (delayMillis = 0) => {
    const proxies = await Promise.all(servers.map(({ port }) => startProxy(port)))
    for (const proxy of proxies) {
      onTestFinished(() => proxy.close())
      proxy.delay(delayMillis)
    }
    const layer = count === 1
      ? Dlock.layerRedis({ url: proxies[0]!.url })
      : Dlock.layerQuorum(proxies.map(({ url }) => RedisLayer.layer({ url })), { ttl: "2 seconds" })
    const locks = DlockPromise.make(layer, { logger: { info() {}, warn() {}, error() {} } })
    onTestFinished(() => locks.close())
    await locks.withLock("warm", () => {})
    return locks
  }
}

// Not concurrent: the burst of 200 jobs would use up the head start in the other tests.
describe("R81: on Redis", () => {
  for (const [name, count] of [["one server", 1], ["a quorum", 3]] as const) {
    it(`A process whose job has failed leaves the next ticks to one that is further away, on ${name}`, async (context) => {
      const connect = await setUp(context, count)
      const [near, far] = [await connect(), await connect(10)]
      const runs: Array<string> = []
      near.cron("k", "*/4 * * * * *", () => Promise.reject(runs.push("sick")), plainCron)
      await waitFor(() => runs.length)
      far.cron("k", "*/4 * * * * *", () => runs.push("healthy"), plainCron)
      await waitFor(() => runs.length >= 3)
      assert.deepStrictEqual(runs, ["sick", "healthy", "healthy"])
    })
  }

  it("A process that is alone loses no tick of 200 jobs that have all failed", async (context) => {
    const locks = await (await setUp(context))()
    const ticks = Array.from({ length: 200 }, (): Array<number> => [])
    ticks.forEach((own, i) =>
      locks.cron(`job ${i}`, "*/4 * * * * *", async ({ scheduledAt }) => {
        const run = own.push(scheduledAt.getTime() / 4_000)
        await setTimeout(50)
        if (run === 1) throw new Error("the database is down")
      }, { recover: true, maxRun: Infinity })
    )
    await waitFor(() => ticks.every((own) => own.length >= 2))
    assert.deepStrictEqual(ticks.map(([first, second]) => second! - first!), ticks.map(() => 1))
  })
})
