import { Effect, Fiber, Schedule } from "effect"
import { Dlock } from "effect-dlock"

/** Simulates a call to a slow service. */
const slowly = <A>(answer: A) => Effect.delay(Effect.succeed(answer), "500 millis")

/** Lets the effect run to its end, even if its caller is interrupted. */
const toTheEnd = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.flatMap(Effect.forkDetach(Effect.tapCause(effect, (cause) => Effect.logWarning(cause))), Fiber.join)

/** One charge at a time for each customer. */
export const charge = (customer: string) =>
  slowly({ charged: customer }).pipe(Dlock.withLock(`customer:${customer}`, { wait: "5 seconds" }), toTheEnd)

/** Callers that arrive while a report is being generated share that report, across all processes. */
export const report = slowly({ visits: 42 }).pipe(Dlock.fanout("report"))

/** At most three calls to the API at once, in all processes together. */
export const rate = Effect.flatMap(
  Dlock.semaphore("rates-api", { permits: 3, wait: "5 seconds" }),
  (api) => toTheEnd(api.withPermits(1)(slowly({ rate: 1.07 })))
)

/** Every process runs this schedule. Each night, the first to get the lock runs the job. */
export const nightly = Effect.log("cleaning up").pipe(
  Effect.scoped,
  Effect.onInterrupt(() => Effect.logError("A scheduled job was interrupted: nightly")),
  Effect.orDie, // so that a LockAcquisitionError inside the job is not mistaken for a skipped run
  Dlock.singleton("nightly", { wait: 0, hold: "1 minute" }),
  Effect.timeout("1 hour"),
  Effect.catchTag("LockAcquisitionError", () => Effect.void),
  Effect.ignoreCause({ log: "Error", message: "nightly failed" }),
  Effect.schedule(Schedule.cron("0 3 * * *", "UTC"))
)
