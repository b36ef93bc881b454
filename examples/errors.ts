import { Effect, Schema } from "effect"
import { Dlock } from "effect-dlock"

export class Unavailable extends Schema.TaggedError<Unavailable>()("Unavailable", {}, { httpApiStatus: 503 }) {}

export const exclusively = <A, E, R>(
  key: string,
  work: Effect.Effect<A, E, R>
): Effect.Effect<A, E | Unavailable, R | Dlock.Dlock> =>
  Dlock.withLock(work, key, { wait: "5 seconds" }).pipe(
    Effect.tapError((error) => Dlock.isDlockError(error) ? Effect.logWarning(error) : Effect.void),
    Effect.mapError((error) => Dlock.isDlockError(error) ? new Unavailable() : error)
  )
