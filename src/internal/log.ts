/** Every log line of the library has the annotation `package`, by which users can filter it. */
import * as Effect from "effect/Effect"

export const annotated = Effect.annotateLogs({ package: "effect-dlock" })

export const logWarning = (...message: ReadonlyArray<unknown>): Effect.Effect<void> =>
  annotated(Effect.logWarning(...message))

export const logError = (...message: ReadonlyArray<unknown>): Effect.Effect<void> =>
  annotated(Effect.logError(...message))
