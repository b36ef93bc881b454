import { Clock, Cron, Effect } from "effect"
import { Dlock } from "effect-dlock"

/** Runs the job on a schedule such as "0 3 * * *". Never returns. */
export const cronJob = <E, R>(name: string, cron: string, job: Effect.Effect<void, E, R>) => {
  // Turn failures into defects, so that a LockAcquisitionError inside the job is not mistaken for a skipped tick.
  const tick = Dlock.singleton(name, Effect.orDie(Effect.scoped(job)), { wait: 0, hold: "30 seconds" }).pipe(
    // A job that hangs would keep the key, and every later tick would be skipped.
    Effect.timeout("1 hour"),
    Effect.catchTag("LockAcquisitionError", () => Effect.void),
    // A failure would end the loop.
    Effect.ignoreCause({ log: "Error", message: `${name} failed` })
  )
  return Effect.gen(function*() {
    // All hosts use the same time zone.
    const times = yield* Effect.fromResult(Cron.parse(cron, "UTC"))
    while (true) {
      yield* untilNext(times)
      yield* tick
    }
  })
}

/** Sleeps for at most a day at a time, because a sleep of over 24.8 days never ends on Effect 3. */
const untilNext = (times: Cron.Cron) =>
  Effect.gen(function*() {
    let now = yield* Clock.currentTimeMillis
    const next = Cron.next(times, new Date(now)).getTime()
    while (now < next) {
      yield* Effect.sleep(Math.min(next - now, 24 * 60 * 60 * 1_000))
      now = yield* Clock.currentTimeMillis
    }
  })
