/** Lets the shared jobs of a closing layer finish, for the time of its `drainTimeout` (R78, closing). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { logWarning } from "../diagnostics/log.js"
import { sleep, untilClockStops } from "../timing/clock.js"
import type { Flight } from "./flight.js"
import { namesOfJobs } from "./flight.js"

export class Drain {
  private readonly running = new Set<Flight>()
  private onFinished: (() => void) | undefined

  /** `finishing` has the results that the store has not confirmed yet. */
  constructor(private readonly finishing: ReadonlyMap<string, unknown>) {}

  /** Called for each flight when the drain begins, after each of its steps, and when its finish has ended. */
  review(flight: Flight): void {
    if (flight.job !== undefined) this.running.add(flight)
    else this.running.delete(flight)
    if (this.isFinished) this.onFinished?.()
  }

  private get isFinished(): boolean {
    return this.running.size === 0 && this.finishing.size === 0
  }

  /** Waits until all jobs have ended and their results are stored, or the time is over. */
  wait(millis: number): Effect.Effect<void> {
    if (this.isFinished) return Effect.void
    const stored = Deferred.makeUnsafe<void>()
    this.onFinished = () => Deferred.doneUnsafe(stored, Exit.void)
    // The step that has ended the last job is still on the stack.
    const finished = Effect.andThen(Deferred.await(stored), Effect.yieldNow)
    const overdue = Effect.andThen(sleep(millis), Effect.suspend(() => this.warn()))
    // A test's clock may never reach the limit.
    const limit = Effect.raceFirst(overdue, untilClockStops)
    // The closing fiber has often been interrupted, so only the branches may be interruptible.
    return Effect.raceFirst(Effect.interruptible(finished), Effect.interruptible(limit))
  }

  private warn(): Effect.Effect<void> {
    if (this.running.size === 0) return Effect.void
    return logWarning(`\`drainTimeout\` has passed, so closing stops the shared jobs ${namesOfJobs([...this.running])}`)
  }
}
