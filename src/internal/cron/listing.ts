/** Lists the records of cron jobs, for `listCrons` and the command line. */
import * as Effect from "effect/Effect"
import type { Service } from "../../Dlock.js"
import type { BackendError } from "../../DlockError.js"
import type { CronStatus } from "../../Singleton.js"
import { messageOf } from "../diagnostics/foreignErrors.js"
import { logWarning, quoted } from "../diagnostics/log.js"
import type { CronAnswer, CronRecord } from "../port/cronRecord.js"
import { pausedUntilOf } from "../port/cronRecord.js"
import { listReadsMax } from "../timing/limits.js"
import { cronsOf } from "./access.js"

export const statusOf = (key: string, record: CronRecord, answer: CronAnswer): CronStatus => {
  const { now } = answer
  const pausedUntil = pausedUntilOf(answer)
  const { attempt, fence, holder, next, retry, schedule, state, tick } = record
  const words = schedule.split(" ")
  return {
    key,
    schedule: words.slice(0, -1).join(" "),
    timeZone: words.at(-1) ?? "",
    latestTick: state === "New" ? null : new Date(tick),
    state,
    attempt,
    retryAt: retry !== undefined && now <= retry.until ? new Date(retry.at) : null,
    nextTick: new Date(next),
    isDue: next <= now && pausedUntil === undefined,
    ...pausedUntil !== undefined && { pausedUntil: new Date(pausedUntil) },
    // With the fence 0, no attempt has called the job.
    holder: fence !== 0 && holder ? holder : null
  }
}

export interface Listed {
  readonly status: CronStatus
  readonly record: CronRecord
}

/** A missing permission is not the fault of one record, so it ends the listing. */
const isUnreadable = ({ cause, reason }: BackendError): boolean =>
  reason === "Refused" && !/NOPERM|ACL failure|user executing the script/.test(messageOf(cause))

/** Sorted by key. Leaves out a record that is unreadable, or has expired since the scan. */
export const listRecords = (
  dlock: Service,
  startsWith: string,
  onUnreadable: (key: string, error: BackendError) => Effect.Effect<void>
): Effect.Effect<ReadonlyArray<Listed>, BackendError> =>
  Effect.gen(function*() {
    const crons = yield* cronsOf(dlock)
    const read = (key: string): Effect.Effect<ReadonlyArray<Listed>, BackendError> =>
      crons.inspect(key).pipe(
        Effect.map((seen) => seen.record ? [{ status: statusOf(key, seen.record, seen), record: seen.record }] : []),
        Effect.catchIf(isUnreadable, (error) => Effect.as(onUnreadable(key, error), []))
      )
    const keys = (yield* crons.keys).filter((key) => key.startsWith(startsWith))
    return (yield* Effect.forEach(keys, read, { concurrency: listReadsMax })).flat()
  })

export const listCrons = (dlock: Service): Effect.Effect<ReadonlyArray<CronStatus>, BackendError> =>
  Effect.map(
    listRecords(
      dlock,
      "",
      (key, error) => logWarning(`\`listCrons\` cannot read the cron job ${quoted([key])}`, error)
    ),
    (listed) => listed.map(({ status }) => status)
  )
