import { DlockPromise } from "effect-dlock"
import { setTimeout } from "node:timers/promises"

const pending: Array<Promise<void>> = []

export const locks = DlockPromise.make({
  url: process.env["REDIS_URL"],
  lockLimits: { wait: "1 second" }, // for a time limit of 3 seconds
  fanout: { maxRun: "1 second" },
  waitUntil: (work) => pending.push(work)
})

export const finishing =
  <Event, A>(handler: (event: Event) => Promise<A>) =>
  (event: Event, context: { getRemainingTimeInMillis(): number }) =>
    handler(event).finally(() => {
      const timeLeft = Math.max(0, context.getRemainingTimeInMillis() - 200)
      return Promise.race([Promise.all(pending.splice(0)), setTimeout(timeLeft, undefined, { ref: false })])
    })

export const handler = finishing((customer: string) =>
  locks.withLock(`customer:${customer}`, () => console.log("charging", customer))
)
