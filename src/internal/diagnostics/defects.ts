/** R62 (contained defects): no caller sees a bug in background work, so it is logged, and the other work goes on. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { logError } from "./log.js"

/** `defect` is a `Cause`, or what was thrown. */
export const logDefect = (defect: unknown): Effect.Effect<void> =>
  logError("Background work failed unexpectedly. This is a bug, please report it", defect)

export const logIfDefect = (cause: Cause.Cause<unknown>): Effect.Effect<void> =>
  Cause.hasDies(cause) ? logDefect(cause) : Effect.void

/** For code outside a fiber. */
export type ReportDefect = (defect: unknown) => void

export const makeReportDefect: Effect.Effect<ReportDefect> = Effect.withFiber((fiber) => {
  const start = Edition.starter<never>(fiber)
  return Effect.succeed((defect: unknown) => void start(logDefect(defect)))
})
