/** When one job waits for admission, and for how long it can without missing a tick (R73, admission). */
import * as Effect from "effect/Effect"
import { cronPatientMillis } from "../engine/limits.js"
import type { Admit } from "./admission.js"
import type { Plan } from "./rules/due.js"

export interface Pacing {
  /** There is no pending tick before the first read of the record. */
  readonly onWakeUp: (pending: number | undefined) => Effect.Effect<void>
  readonly beforeCall: (next: number, signal: AbortSignal) => Effect.Effect<void>
}

export const makePacing = ({ maxDelayMillis, ticks }: Plan, admit: Admit, now: () => number): Pacing => {
  let wokeAt = now()
  /** A tick that has not started is dropped when the one after it is due. */
  const untilDropped = (tick: number) => ticks.after(tick) - tick
  return {
    onWakeUp: (pending) => {
      wokeAt = now()
      // A new job loses the ticks before its first read.
      const slack = pending === undefined ? 0 : Math.min(untilDropped(pending), maxDelayMillis)
      return slack < cronPatientMillis ? Effect.void : admit(slack / 2)
    },
    // A job that is behind does not sleep, so it stays overdue until it has caught up.
    beforeCall: (next, signal) => admit(wokeAt + untilDropped(next) / 2 - now(), signal)
  }
}
