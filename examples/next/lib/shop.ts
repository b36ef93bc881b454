import { DlockPromise } from "effect-dlock"
import { after } from "next/server"
import { setTimeout } from "node:timers/promises"

const { REDIS_URL = "redis://localhost:6379", SCHEDULE = "0 3 * * *" } = process.env

// Next.js runs this module several times in one process, and again after each edit.
const shared: typeof globalThis & { locks?: DlockPromise.Instance } = globalThis
const locks = shared.locks ??= DlockPromise.make({ url: REDIS_URL, prefix: "shop", waitUntil: after })

const work = (signal: AbortSignal) => setTimeout(500, undefined, { signal }) // stands for your work

export const order = async (customer: string) => {
  let hasStarted = false
  try {
    const call = locks.withLock(`customer:${customer}`, ({ signal }) => {
      hasStarted = true
      return work(signal)
    }, { wait: "3 seconds" })
    after(Promise.allSettled([call])) // a shutdown waits for the order, even if its client has disconnected
    await call
    return "ordered"
  } catch (error) {
    if (hasStarted) throw error // the order may have been placed
    console.warn(error)
    return "busy"
  }
}

export const price = () =>
  locks.fanout("price", ({ signal }) => work(signal).then(Math.random), { keep: "1 minute", maxRun: "10 seconds" })

/** Next.js exits without waiting for a run, so `recover` restarts it. */
export const startJobs = () => {
  locks.cron("report", SCHEDULE, async ({ attempt, scheduledAt, signal }) => {
    console.log(`report for ${scheduledAt.toISOString()}, attempt ${attempt}`)
    await work(signal)
  }, { maxRun: "30 minutes", recover: true })
}
