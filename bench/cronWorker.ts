/** One case of cron.ts, in a process of its own. It prints its figures as JSON. */
import { monitorEventLoopDelay } from "node:perf_hooks"
import { setTimeout } from "node:timers/promises"
import { DlockPromise } from "../src/index.js"

export interface Load {
  readonly jobs: number
  /** With more than one, the jobs run each second, and this many ticks are measured. */
  readonly ticks?: number
  readonly computeMillis?: number
  readonly waitMillis?: number
  /** Other work of the process, in each turn of its event loop. */
  readonly busyMillis?: number
  readonly maxDelay?: number
}

export type Figures = Readonly<Record<"due" | "succeeded" | "tookMillis" | "stallMillis" | "cpuMillis", number>>

const [url, load = ""] = process.argv.slice(2)
const { busyMillis, computeMillis = 0, jobs, maxDelay, ticks = 1, waitMillis }: Load = JSON.parse(load)

const compute = (millis: number): void => {
  for (const end = performance.now() + millis; performance.now() < end;);
}

// This leaves time to add the jobs and to create their records.
const first = new Date(Date.now() + 5_000 + 3 * jobs)
const from = first.setUTCMilliseconds(0)
const expression = ticks > 1 ? "* * * * * *" : `${first.getUTCSeconds()} ${first.getUTCMinutes()} * * * *`
const due = jobs * ticks
let [succeeded, lastAt] = [0, from]

const job = async ({ scheduledAt, signal }: DlockPromise.CronContext) => {
  compute(computeMillis)
  if (waitMillis !== undefined) await setTimeout(waitMillis)
  signal.throwIfAborted()
  if (scheduledAt.getTime() < from || scheduledAt.getTime() >= from + 1_000 * ticks) return
  succeeded++
  lastAt = Date.now()
}

const locks = DlockPromise.make({ url })
for (let i = 0; i < jobs; i++) {
  locks.cron(`tenant:${i}`, expression, job, { maxDelay, maxRun: "10 minutes", recover: false })
}
if (busyMillis !== undefined) setInterval(compute, 1, busyMillis)

await setTimeout(from - 300 - Date.now())
const [stalls, cpuBefore] = [monitorEventLoopDelay(), process.cpuUsage()]
stalls.enable()
// This rejects if the tick costs the process an unrelated lock.
await locks.withLock("unrelated", async () => {
  while (succeeded < due && Date.now() < lastAt + 30_000) await setTimeout(100)
})
const { system, user } = process.cpuUsage(cpuBefore)
const figures: Figures = {
  due,
  succeeded,
  tookMillis: lastAt - from,
  stallMillis: Math.round(stalls.max / 1e6),
  cpuMillis: Math.round((system + user) / 1_000)
}
process.stdout.write(JSON.stringify(figures), () => process.exit())
