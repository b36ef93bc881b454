/** Puts the record of a cron job into words, for `dlock cron` and `dlock inspect`. */
import type { CronRecord } from "../../src/internal/cron/access.js"
import { isUncalled } from "../../src/internal/cron/access.js"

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
export const resultOf = (record: CronRecord): string =>
  isUncalled(record) ? "not started yet" : stateWords[record.state]

/** The process of the latest attempt, unless that has not called the job, or the record does not name it. */
export const holderOf = (record: CronRecord): string | undefined =>
  record.fence === 0 ? undefined : record.holder || undefined

export const iso = (tick: number): string => new Date(tick).toISOString()

/** `now` is by the clock of Redis. */
export const isDue = ({ next }: CronRecord, now: number): boolean => next <= now

export const nextTickOf = (record: CronRecord, now: number): string =>
  isDue(record, now) ? `due since ${iso(record.next)} *` : iso(record.next)

export const dueFootnote = "* The job was removed or rescheduled, is still running, or has no live process."
