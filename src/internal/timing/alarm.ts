import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import { makeReportDefect } from "../diagnostics/defects.js"
import { detached } from "../runtime/background.js"
import { monotonic, timerMillisMax } from "./clock.js"
import { afterDefectMillis } from "./limits.js"

/**
 * Sleeps until the earliest of many times, instead of using a timer for each.
 *
 * `onTick` handles what is due and returns when it wants to run next. `notLaterThan` makes that time earlier. It costs
 * little if the alarm fires early enough anyway, which is the usual case.
 *
 * Invariants: outside of `onTick`, one fiber sleeps until `firesAt`, or none if that is `Infinity`. `onTick` never runs
 * inside itself or inside `notLaterThan`, because its callers are in the middle of a step.
 */
export interface Alarm {
  /** By the clock of `monotonic`, in milliseconds. */
  readonly notLaterThan: (at: number) => void
}

export const makeAlarm = (onTick: () => number): Effect.Effect<Alarm, never, Scope.Scope> =>
  Effect.gen(function*() {
    const clock = yield* Effect.clockWith(Effect.succeed)
    const run = yield* Effect.interruptible(FiberSet.makeRuntime())
    const report = yield* makeReportDefect
    const startSleeper = () => run(sleepThenTick)
    let firesAt = Infinity
    let sleeper: Fiber.Fiber<void> | undefined
    let isFiring = false
    let hasThrown = false

    const notLaterThan = (at: number): void => {
      if (at >= firesAt) return
      firesAt = at
      // `onTick` can move the time for each of its steps, so the next fiber starts after the last one.
      if (isFiring) return
      if (sleeper !== undefined) Edition.interrupt(sleeper)
      sleeper = detached(startSleeper)
    }

    const sleepThenTick = Effect.suspend(() => {
      const millis = firesAt - monotonic(clock)
      // The caller of `notLaterThan` is in the middle of a step, so `onTick` runs in the next turn.
      if (millis <= 0) return Effect.andThen(Effect.yieldNow, tick)
      // A timer counts whole milliseconds, and not too many of them.
      return Effect.andThen(clock.sleep(Duration.millis(Math.min(timerMillisMax, Math.ceil(millis)))), tick)
    })

    const tick = Effect.sync(() => {
      firesAt = Infinity
      isFiring = true
      try {
        notLaterThan(onTick())
        hasThrown = false
      } catch (defect) {
        // R62 (contained defects): other deadlines depend on this timer. Only the first defect in a row is logged.
        if (!hasThrown) report(defect)
        hasThrown = true
        firesAt = monotonic(clock) + afterDefectMillis
      } finally {
        isFiring = false
        sleeper = firesAt < Infinity ? detached(startSleeper) : undefined
      }
    })

    return { notLaterThan }
  })
