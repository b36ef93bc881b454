/**
 * Interrupts a job without losing a result that it is about to produce. In an uninterruptible region a job runs on anyway,
 * but a pending interruption would discard its result.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { canAwaitReturn } from "./assumptions.js"

/** The job begins no step after its region. */
export const interruptUnlessReturning = (fiber: Edition.AnyFiber): Effect.Effect<void> =>
  Effect.map(canAwaitReturn, (canAwait) => {
    const interrupt = () => Edition.interrupt(fiber)
    if (!canAwait || !Edition.Internals.beforeNextStep(fiber, interrupt)) interrupt()
  })

/** The job has one turn after its region, in which it can log its result, for example. */
export const interruptWhenInterruptible = (fiber: Edition.AnyFiber): Effect.Effect<void> =>
  Effect.flatMap(canAwaitReturn, (canAwait) =>
    Edition.callback<void>((resume) => {
      const now = Effect.sync(() => Edition.interrupt(fiber))
      const afterRegion = () => resume(Effect.andThen(Edition.turnAfterResume, now))
      if (!canAwait || !Edition.Internals.beforeNextStep(fiber, afterRegion)) resume(now)
      else fiber.addObserver(() => resume(Effect.void))
    }))
