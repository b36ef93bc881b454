import { Effect, Fiber } from "effect"
import { Dlock, Singleton } from "effect-dlock"

/** Simulates a call to a slow service. */
const slowly = <A>(answer: A) => Effect.delay(Effect.succeed(answer), "500 millis")

/** Lets the effect run to its end, even if its caller is interrupted. The caller waits, so a shutdown does too. */
const toTheEnd = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  effect.pipe(
    Effect.tapCause((cause) => Effect.logWarning(cause)), // the client may be gone
    Effect.forkDetach, // the fork stays interruptible, so a lost lock still stops it
    Effect.flatMap(Fiber.join),
    Effect.uninterruptible
  )

/** One charge at a time for each customer. */
export const charge = (customer: string) =>
  slowly({ charged: customer }).pipe(Dlock.withLock(`customer:${customer}`, { wait: "5 seconds" }), toTheEnd)

/** Callers that arrive while a report is being generated share that report, across all processes. */
export const report = slowly({ visits: 42 }).pipe(Dlock.fanout("report"))

/** At most three concurrent calls to the API, in all processes together. */
export const rate = Effect.flatMap(
  Dlock.semaphore("rates-api", { permits: 3, wait: "5 seconds" }),
  (api) => toTheEnd(api.withPermits(1)(slowly({ rate: 1.07 })))
)

/** Each night, one of the processes runs the job. */
export const Nightly = Singleton.cron("nightly", "0 3 * * *", Effect.log("cleaning up"), {
  maxRun: "30 minutes",
  recover: true
})
