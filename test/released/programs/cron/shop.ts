import { Effect, Schedule } from "effect"
import { Dlock } from "effect-dlock"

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
