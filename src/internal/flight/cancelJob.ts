/** Stops a job that nobody waits for, without losing a result that it is about to produce. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { canAwaitInterruptible } from "../assumptions.js"

/**
 * Interrupts the job. In an uninterruptible region the job runs on anyway, but a pending interruption would discard its
 * result. So such a job is interrupted one turn after the region, if it has not ended by then.
 */
export const interruptWhenInterruptible = (job: Edition.AnyFiber): Effect.Effect<void> =>
  Effect.flatMap(canAwaitInterruptible, (canAwait) =>
    Edition.callback<void>((resume) => {
      const interrupt = Effect.sync(() => Edition.interrupt(job))
      const afterRegion = () => resume(Effect.andThen(Effect.yieldNow, interrupt))
      if (!canAwait || !Edition.Internals.onInterruptible(job, afterRegion)) resume(interrupt)
    }))
