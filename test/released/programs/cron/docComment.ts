import { Effect, Schedule } from "effect"
import { Dlock, Singleton } from "effect-dlock"

const report = Effect.log("the nightly report").pipe(
  Effect.scoped,
  Effect.timeout("1 hour"),
  Effect.onInterrupt(() => Effect.logError("A scheduled job was interrupted: nightly"))
)
const nightly = Schedule.cron("0 3 * * *")

// The leader runs the schedule. Another host takes over when it dies.
export const byLeader = Singleton.layer(
  "nightly",
  report.pipe(Effect.tapError(Effect.logError), Effect.ignore, Effect.schedule(nightly))
)

// Every host has the schedule. The first of each night runs the report.
export const byFirst = report.pipe(
  // Wrap the job's errors, so that a LockAcquisitionError among them is not mistaken for a skipped tick.
  Effect.mapError((cause) => ({ _tag: "ReportFailed" as const, cause })),
  Dlock.singleton("nightly", { wait: 0, hold: "1 minute" }),
  Effect.catchTag("LockAcquisitionError", () => Effect.void),
  Effect.tapError(Effect.logError),
  Effect.ignore,
  Effect.schedule(nightly)
)
