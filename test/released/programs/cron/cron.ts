import { Clock, Cron, Effect } from "effect"
import { Dlock } from "effect-dlock"

/** Runs the job on a schedule such as "0 3 * * *". Never returns. */
export const cronJob = <E, R>(name: string, cron: string, job: Effect.Effect<void, E, R>) =>
  Effect.gen(function*() {
    // All hosts use the same time zone.
    const times = yield* Effect.fromResult(Cron.parse(cron, "UTC"))
    while (true) {
      yield* untilNext(times)
      yield* tick(name, job)
    }
  })

const tick = <E, R>(name: string, job: Effect.Effect<void, E, R>) => {
  let isUnfinished = false
  const run = Effect.gen(function*() {
    isUnfinished = true
    yield* Effect.scoped(job)
    isUnfinished = false
  })
  const dropped = Effect.logError(`A scheduled job was interrupted: ${name} failed to finish before the shutdown`)
  // Turn failures into defects, so that a LockAcquisitionError inside the job is not mistaken for a skipped tick.
  return Dlock.singleton(name, Effect.orDie(run), { wait: 0, hold: "30 seconds" }).pipe(
    // A job that hangs would keep the key, and every later tick would be skipped.
    Effect.timeout("1 hour"),
    Effect.catchTag("LockAcquisitionError", () => Effect.void),
    // The other hosts have skipped this tick, so none of them makes up for it.
    Effect.onInterrupt(() => isUnfinished ? dropped : Effect.void),
    // A failure would end the loop.
    Effect.ignoreCause({ log: "Error", message: `${name} failed` })
  )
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
