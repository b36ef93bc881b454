/** When one job waits for admission, and for how long it can without missing a tick (R73, admission). */
import * as Effect from "effect/Effect"
import { cronPatientMillis } from "../timing/limits.js"
import type { Admit } from "./admission.js"
import type { Ledger } from "./ledger.js"
import type { Plan } from "./rules/due.js"

export interface Pacing {
  readonly onWakeUp: Effect.Effect<void>
  readonly beforeCall: (next: number, signal: AbortSignal) => Effect.Effect<void>
}

export const makePacing = (
  { maxDelayMillis, ticks }: Plan,
  ledger: Ledger,
  admit: Admit,
  now: () => number
): Pacing => {
  let wokeAt = now()
  /** A tick that has not started is dropped when the one after it is due. */
  const periodOf = (tick: number) => ticks.after(tick) - tick
  return {
    onWakeUp: Effect.suspend(() => {
      wokeAt = now()
      const { pending, workAt } = ledger
      // The first read must not wait, because a new job loses the ticks before it.
      if (pending === undefined) return Effect.void
      const slack = Math.min(periodOf(pending), maxDelayMillis)
      return slack < cronPatientMillis ? Effect.void : admit(workAt + slack / 2 - wokeAt)
    }),
    // A job that is behind does not sleep, so it stays overdue until it has caught up.
    beforeCall: (next, signal) => admit(wokeAt + periodOf(next) / 2 - now(), signal)
  }
}
