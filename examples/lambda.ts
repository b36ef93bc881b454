import { DlockPromise } from "effect-dlock"
import "ioredis" // loads it in the init phase, which has a full CPU
import { setTimeout } from "node:timers/promises"

const pending: Array<Promise<void>> = []

// For outages, set the function's time limit to 15 seconds: the default `ttl` plus 5.
export const locks = DlockPromise.make({
  url: process.env["REDIS_URL"],
  commandTimeout: "2 seconds",
  lockLimits: { wait: "1 second" },
  fanout: { maxRun: "1 second" },
  waitUntil: (work) => pending.push(work)
})

export const finishing = <Event, Context extends { getRemainingTimeInMillis(): number }, A>(
  handler: (event: Event, context: Context) => Promise<A>
) =>
(event: Event, context: Context) =>
  handler(event, context).finally(() => {
    const timeLeft = Math.max(0, context.getRemainingTimeInMillis() - 200)
    return Promise.race([Promise.all(pending.splice(0)), setTimeout(timeLeft, undefined, { ref: false })])
  })

export const handler = finishing((customer: string) =>
  locks.withLock(`customer:${customer}`, () => console.log("charging", customer))
)
