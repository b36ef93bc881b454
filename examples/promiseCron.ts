import { DlockPromise } from "effect-dlock"
import { setTimeout } from "node:timers/promises"

const { REDIS_URL = "redis://localhost:6379", SCHEDULE = "0 3 * * *" } = process.env
const locks = DlockPromise.make({ url: REDIS_URL })

const job = locks.cron("report", SCHEDULE, async ({ attempt, scheduledAt, signal }) => {
  console.log(`report for ${scheduledAt.toISOString()}, attempt ${attempt}`)
  await setTimeout(60_000, undefined, { signal }) // stands for your work, and throws if the signal is aborted
}, { maxRun: "30 minutes", recover: true, retry: { times: 5, delay: "1 minute" } })

// Use `on` rather than `once`, because npm and `timeout` can repeat a signal.
const stopping = new Promise((resolve) => process.on("SIGINT", resolve).on("SIGTERM", resolve))
void stopping.then(async () => {
  await job.stop() // first, before your server and your database close
  await locks.close()
  process.exit() // PM2 would keep the process alive
})
