// To use Effect, replace shop.ts with this file.
import { Effect, Layer, ManagedRuntime, Random } from "effect"
import { Dlock, Singleton } from "effect-dlock"
import { after } from "next/server"

const { REDIS_URL = "redis://localhost:6379", SCHEDULE = "0 3 * * *" } = process.env
const make = () => ManagedRuntime.make(Dlock.layerRedis({ url: REDIS_URL, prefix: "shop", waitUntil: after }))

// Next.js runs this module several times in one process, and again after each edit.
const shared: typeof globalThis & { runtime?: ReturnType<typeof make> } = globalThis
const runtime = shared.runtime ??= make()

const work = Effect.sleep(500) // stands for your work
const busy = (error: unknown) => Effect.as(Effect.logWarning(error), "busy" as const)

export const order = (customer: string) => {
  const call = runtime.runPromise(work.pipe(
    Effect.orDie, // the order may have been placed, so no error of the work means "busy"
    Dlock.withLock(`customer:${customer}`, { wait: "3 seconds" }),
    Effect.as("ordered" as const),
    Effect.catchTags({ LockAcquisitionError: busy, BackendError: busy })
  ))
  after(Promise.allSettled([call])) // a shutdown waits for the order, even if its client has disconnected
  return call
}

export const price = () =>
  runtime.runPromise(
    Dlock.fanout("price", Effect.andThen(work, Random.next), { keep: "1 minute", maxRun: "10 seconds" })
  )

/** Next.js exits without waiting for a run, so `recover` restarts it. */
const Report = Singleton.cron(
  "report",
  SCHEDULE,
  ({ attempt, scheduledAt }) =>
    Effect.andThen(Effect.log(`report for ${scheduledAt.toISOString()}, attempt ${attempt}`), work),
  { maxRun: "30 minutes", recover: true }
)

export const startJobs = () => void runtime.runPromise(Layer.launch(Report)).catch(console.error)
