/** A process with a cron job that fails if `FAILS` is set. It shuts down on SIGTERM. */
import { DlockPromise } from "effect-dlock"

const { FAILS, REDIS_URL = "", SCHEDULE = "" } = process.env
const locks = DlockPromise.make({ url: REDIS_URL })

locks.cron("bill", SCHEDULE, ({ attempt, scheduledAt }) => {
  console.log(`attempt ${attempt} at ${scheduledAt.getTime()}`)
  if (FAILS) throw new Error("the upstream is down")
}, { maxRun: "1 minute", recover: false, retry: { times: 5, delay: "3 seconds" } })

process.on("SIGTERM", () => void locks.close().then(() => process.exit()))
