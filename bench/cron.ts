/**
 * Many cron jobs in one process, on a Redis of its own. It fails if a case misses its target, so it needs a free core.
 *
 *   npm run bench -- cron
 */
import { execFile } from "node:child_process"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { bundle } from "../test/support/bundle.js"
import { startProxy } from "../test/support/proxy.js"
import { startRedis } from "../test/support/redisServer.js"
import type { Figures, Load } from "./cronWorker.js"

await bundle(new URL("cronWorker.ts", import.meta.url), new URL(".build/cron/", import.meta.url))
const worker = fileURLToPath(new URL(".build/cron/cronWorker.js", import.meta.url))

const missed: Array<string> = []

const play = async (title: string, load: Load, roundTripMillis = 0): Promise<Figures> => {
  const server = await startRedis()
  const proxy = await startProxy(server.port)
  proxy.delay(roundTripMillis / 2)
  const { url } = roundTripMillis > 0 ? proxy : server
  const { stdout } = await promisify(execFile)(process.execPath, [worker, url, JSON.stringify(load)])
  await proxy.close()
  await server.stop()
  const figures: Figures = JSON.parse(stdout)
  const { cpuMillis, due, stallMillis, succeeded, tookMillis } = figures
  console.log(`| ${title} | ${succeeded} of ${due} | ${tookMillis} | ${stallMillis} | ${cpuMillis} |`)
  if (succeeded < due) missed.push(`${title}: some runs did not succeed`)
  return figures
}

console.log("| jobs | runs that succeeded | until the last (ms) | longest stall (ms) | CPU time (ms) |")
console.log("| --- | --- | --- | --- | --- |")
const few = await play("1,000 that wait for 100 ms", { jobs: 1_000, waitMillis: 100 })
const many = await play("10,000 that wait for 100 ms", { jobs: 10_000, waitMillis: 100 })
await play("300 that compute for 50 ms", { jobs: 300, computeMillis: 50 })
await play("1,000 with a `maxDelay` of 5 s, 20 ms from Redis", { jobs: 1_000, maxDelay: 5_000 }, 20)
await play("200 each second, 20 ms from Redis", { jobs: 200, ticks: 4 }, 20)
await play("100 each second, 80 ms from Redis", { jobs: 100, ticks: 4 }, 80)
await play("60 each second, in a process whose turns take 25 ms", { jobs: 60, ticks: 4, busyMillis: 25 })
await play("200 each second, in a process whose turns take 50 ms", { jobs: 200, ticks: 4, busyMillis: 50 })

if (many.stallMillis >= 1_000) missed.push("10,000 jobs stalled the process for a second")
if (many.cpuMillis > 15 * few.cpuMillis) missed.push("10,000 jobs took over 15 times the CPU time of 1,000")
for (const target of missed) console.error(target)
process.exitCode = missed.length > 0 ? 1 : 0
