/** Interrupts a job without losing a result that it is about to produce. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { canAwaitInterruptible } from "./assumptions.js"

/**
 * In an uninterruptible region a job runs on anyway, but a pending interruption would discard its result. So such a job
 * is interrupted one turn after the region.
 */
export const interruptWhenInterruptible = (fiber: Edition.AnyFiber): Effect.Effect<void> =>
  Effect.flatMap(canAwaitInterruptible, (canAwait) =>
    Edition.callback<void>((resume) => {
      const now = Effect.sync(() => Edition.interrupt(fiber))
      const afterRegion = () => resume(Effect.andThen(Edition.turnAfterResume, now))
      if (!canAwait || !Edition.Internals.onInterruptible(fiber, afterRegion)) resume(now)
    }))
