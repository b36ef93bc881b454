/** What the end of an attempt means (R72, cron runs). These functions are pure. */
import type { LockLostError } from "../../../DlockError.js"
import type { CronRecord } from "../../port/cronRecord.js"
import { isOpen } from "../../port/cronRecord.js"

/** Why a job is told to stop. `Outage`: it has `recover`, and an outage has failed its own call of this library. */
export type StopReason = "Cancelled" | "TimedOut" | "Stopped" | "Lost" | "Outage"

export type Ending = "Succeeded" | "Failed" | StopReason

/** Success always counts. Otherwise it is what happened first. */
export const endingAfter = (first: Ending | undefined, next: Ending): Ending =>
  next === "Succeeded" ? next : first ?? next

/** Whether it rules out a repeat. Such an end is stored at once, because the key can be free before the job has stopped. */
export const isFinal = (ending: Ending): boolean => ending !== "Stopped" && ending !== "Lost" && ending !== "Outage"

/** A job can also release its own lock, through `Dlock.current`. */
export const stopReasonOf = ({ reason }: LockLostError): StopReason =>
  reason === "Revoked" || reason === "Released" ? "Cancelled" : "Lost"

/** A lost lock or an outage leaves the record as a crash does. */
export const recordAfter = (start: CronRecord, ending: Ending): CronRecord | undefined =>
  ending === "Lost" || ending === "Outage" ? undefined : { ...start, state: ending }

/** Whether the job itself was at fault, and not its process, Redis or an operator. */
export const isFailure = (ending: Ending): boolean => ending === "Failed" || ending === "TimedOut"

/** Whether the last settled tick did not succeed. A retry does not interrupt the alert. */
export const isFailing = (record: CronRecord): boolean => {
  // A restart after a loss reopens a tick that has not settled, so only `before` tells it from a retry.
  const settled = isOpen(record) && (!record.isReopened || record.losses > 0) ? record.before : record.state
  return settled !== "Succeeded" && settled !== "New"
}
