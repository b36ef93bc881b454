/** Puts the record of a cron job into words, for `dlock cron` and `dlock inspect`. */
import type { CronRecord } from "../../src/internal/cron/access.js"
import { isUncalled } from "../../src/internal/cron/access.js"
import type { Listed } from "../../src/internal/cron/listing.js"
import type { CronStatus } from "../../src/Singleton.js"

export const stateWords: Readonly<Record<CronRecord["state"], string>> = {
  New: "no tick yet",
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

/** How the latest tick went. */
export const resultOf = ({ record, status: { retryAt } }: Listed): string => {
  if (isUncalled(record)) return "not started yet"
  return stateWords[record.state] + (retryAt === null ? "" : `, retry at ${retryAt.toISOString()}`)
}

export const nextTickOf = ({ isDue, nextTick, pausedUntil }: CronStatus): string => {
  if (pausedUntil !== undefined) return `paused until ${pausedUntil.toISOString()}`
  return isDue ? `due since ${nextTick.toISOString()} *` : nextTick.toISOString()
}

export const dueFootnote = "* The job was removed or rescheduled, is still running, or has no live process."
