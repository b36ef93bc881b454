import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type { Admit } from "../../src/internal/cron/admission.js"

const untilAborted = (signal: AbortSignal) =>
  Edition.callback<void>((resume) => {
    if (signal.aborted) resume(Effect.void)
    else signal.addEventListener("abort", () => resume(Effect.void))
  })

/** Admits a cron job by Effect's clock, which a test controls, and not by turns of the event loop. */
export const admitAfter = (millis: () => number): Admit => (_patience, signal) =>
  Effect.suspend(() => {
    const wait = Effect.sleep(millis())
    return signal === undefined ? wait : Effect.raceFirst(wait, untilAborted(signal))
  })
