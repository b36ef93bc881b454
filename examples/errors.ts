import { Effect, Schema } from "effect"
import { Dlock } from "effect-dlock"

export class Unavailable extends Schema.TaggedError<Unavailable>()("Unavailable", {}, { httpApiStatus: 503 }) {}

/** Responds with 503 only if the work has not started. Later errors of the library, such as a lost lock, cause a 500. */
export const exclusively = <A, E, R>(
  key: string,
  work: Effect.Effect<A, E, R>
): Effect.Effect<A, E | Unavailable, R | Dlock.Dlock> =>
  Effect.suspend(() => {
    let hasStarted = false
    const job = Effect.andThen(Effect.sync(() => hasStarted = true), work)
    return Effect.catch(
      Dlock.withLock(job, key, { wait: "5 seconds" }),
      (error): Effect.Effect<never, E | Unavailable> => {
        if (!Dlock.isDlockError(error)) return Effect.fail(error)
        return Effect.andThen(Effect.logWarning(error), hasStarted ? Effect.die(error) : Effect.fail(new Unavailable()))
      }
    )
  })
