import * as Effect from "effect/Effect"
import type { Lock } from "../../src/index.js"

/** For a scoped lock that the test's fault takes away. Its loss neither interrupts the test nor fails its scope. */
export const mayBeLost = <L extends Lock.Lease, E, R>(acquire: Effect.Effect<L, E, R>) =>
  Effect.tap(
    acquire,
    (lock) =>
      Effect.andThen(Effect.addFinalizer(() => Effect.ignore(lock.release)), Effect.ignore(lock.guard(Effect.void)))
  )
