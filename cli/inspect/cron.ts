/** Shows the record of a cron job. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import type { CronRecord } from "../../src/internal/cron/access.js"
import { cronsOf } from "../../src/internal/cron/access.js"
import { printable } from "../shared/view.js"

const words: Readonly<Record<Exclude<CronRecord["state"], "New">, string>> = {
  // The record cannot tell whether its process is still alive.
  Running: "started",
  Stopped: "stopped by a shutdown",
  Succeeded: "succeeded",
  Failed: "failed",
  Cancelled: "released on request",
  TimedOut: "exceeded maxRun",
  Unfinished: "did not finish",
  Missed: "missed"
}

const iso = (tick: number): string => new Date(tick).toISOString()

const describe = (key: string, { attempt, before, next, schedule, state, tick }: CronRecord): string =>
  [
    `cron "${printable(key)}": ${printable(schedule)}`,
    ...state === "New"
      ? []
      : [`  latest tick ${iso(tick)}: ${words[state]}${attempt > 0 ? `, attempt ${attempt}` : ""}`],
    ...before === "New" ? [] : [`  the tick before: ${words[before]}`],
    `  next tick ${iso(next)}`
  ].join("\n")

/** Prints nothing for a key without a record. */
export const showCron = (key: string): Effect.Effect<void, Dlock.BackendError, Dlock.Dlock> =>
  Effect.gen(function*() {
    const record = yield* (yield* cronsOf(yield* Dlock.Dlock)).inspect(key)
    if (record !== undefined) yield* Console.log(describe(key, record))
  })
