/**
 * The CPU time that Redis spends on each process that waits for another's `fanout`.
 *
 *   npm run bench -- followers
 */
import { Redis } from "ioredis"
import { setTimeout as sleep } from "node:timers/promises"
import { DlockPromise } from "../src/index.js"
import { startRedis } from "../test/support/redisServer.js"
import { indices } from "./support/loops.js"
import { median } from "./support/stats.js"

const followers = 20

const server = await startRedis()
const admin = new Redis(server.url)
const instances = indices(1 + followers).map(() => DlockPromise.make({ url: server.url }))

const usedMicros = async (): Promise<number> =>
  [...(await admin.info("cpu")).matchAll(/^used_cpu_(?:sys|user):([\d.]+)/gm)]
    .reduce((sum, [, seconds]) => sum + Number(seconds) * 1e6, 0)

let serial = 0

/** Redis's time for one run that so many instances ask for. The job lasts until all have joined. */
const microsPerRun = async (count: number, result: string, runs: number): Promise<number> => {
  const before = await usedMicros()
  for (const _ of indices(runs)) {
    const id = `run:${serial++}`
    await Promise.all(instances.slice(0, count).map((locks) => locks.fanout(id, () => sleep(15, result))))
  }
  return (await usedMicros() - before) / runs
}

try {
  await microsPerRun(instances.length, "", 50)
  for (const [kilobytes, runs] of [[1, 30], [50, 20], [500, 5]] as const) {
    const result = "x".repeat(kilobytes * 1_000)
    const rounds: Array<number> = []
    for (const _ of indices(5)) {
      rounds.push((await microsPerRun(1 + followers, result, runs) - await microsPerRun(1, result, runs)) / followers)
    }
    console.log(`${kilobytes} KB: ${Math.round(median(rounds))} µs for each follower`)
  }
} finally {
  await Promise.all(instances.map((locks) => locks.close()))
  admin.disconnect()
  await server.stop()
}
