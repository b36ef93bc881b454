/** Reads the cron jobs for the board. Finding their keys scans the database, so that is done less often. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import type { CronRecord } from "../../src/internal/cron/access.js"
import { cronsOf } from "../../src/internal/cron/access.js"
import type { Listed } from "../../src/internal/cron/listing.js"
import { statusOf } from "../../src/internal/cron/listing.js"
import { escaped } from "../../src/internal/util/listed.js"
import { dueFootnote, nextTickOf, resultOf } from "../shared/cronView.js"
import { causeOf } from "../shared/errors.js"
import { showKey, showMetadata } from "../shared/view.js"
import type { CronJob } from "./messages.js"

const minSearchPauseMillis = 5_000
const maxSearchPauseMillis = 120_000

/** The pause after a search is this many times its duration, so searches add little to the load of the polls. */
const searchPauseFactor = 10

/** A poll reads only this many known jobs again, so that many jobs neither slow it down nor keep Redis busy. */
const jobsPerPoll = 100

const failures: ReadonlySet<CronRecord["state"]> = new Set(["Failed", "TimedOut", "Unfinished", "Missed"])

const describe = ({ record, status }: Listed): CronJob => ({
  key: status.key,
  keyText: showKey(status.key),
  schedule: escaped(status.schedule),
  timeZone: escaped(status.timeZone),
  latestTick: status.latestTick?.toISOString() ?? "–",
  result: resultOf({ record, status }),
  nextTick: nextTickOf(status),
  ranOn: showMetadata(status.holder ?? "–"),
  hasFailed: failures.has(status.state),
  isPaused: status.pausedUntil !== undefined,
  footnote: status.isDue ? dueFootnote : ""
})

const describeUnreadable = (key: string, error: Dlock.BackendError): CronJob => ({
  key,
  keyText: showKey(key),
  schedule: "–",
  timeZone: "",
  latestTick: "–",
  result: `unreadable: ${escaped(causeOf(error))}`,
  nextTick: "–",
  ranOn: "–",
  hasFailed: true,
  isPaused: false,
  footnote: ""
})

const rankOf = ({ footnote, hasFailed, isPaused }: CronJob): number =>
  [hasFailed, isPaused, footnote !== "", true].indexOf(true)

export class CronJobs {
  private keys: ReadonlyArray<string> = []
  /** The latest reading of each key, the oldest first. It is empty if the record is gone. */
  private readonly readings = new Map<string, ReadonlyArray<CronJob>>()
  private pauseMillis = minSearchPauseMillis

  constructor(private readonly options: Dlock.ListOptions) {}

  readonly search = Effect.gen({ self: this }, function*() {
    const { kinds = ["lock"], startsWith = "" } = this.options
    // A cron job runs under a lock.
    if (!kinds.includes("lock")) return
    const crons = yield* cronsOf(yield* Dlock.Dlock)
    const startedAt = yield* Clock.currentTimeMillis
    this.keys = (yield* crons.keys).filter((key) => key.startsWith(startsWith))
    for (const key of new Set(this.readings.keys()).difference(new Set(this.keys))) this.readings.delete(key)
    const tookMillis = (yield* Clock.currentTimeMillis) - startedAt
    this.pauseMillis = Math.min(Math.max(minSearchPauseMillis, searchPauseFactor * tookMillis), maxSearchPauseMillis)
  })

  /** The polls scan too, so they report a failure. */
  readonly keepSearching = Effect.suspend(() => Effect.sleep(this.pauseMillis)).pipe(
    Effect.andThen(Effect.ignore(this.search)),
    Effect.forever
  )

  /** The jobs that the last search has found: failed, paused, overdue, and then the others, each sorted by key. */
  readonly read = Effect.gen({ self: this }, function*() {
    const crons = yield* cronsOf(yield* Dlock.Dlock)
    const readOne = (key: string) =>
      crons.inspect(key).pipe(
        Effect.map((seen) =>
          seen.record ? [describe({ record: seen.record, status: statusOf(key, seen.record, seen) })] : []
        ),
        Effect.catchIf(
          ({ reason }) => reason === "Refused",
          (error) => Effect.succeed([describeUnreadable(key, error)])
        )
      )
    const { keys, readings } = this
    const due = [...keys.filter((key) => !readings.has(key)), ...readings.keys().take(jobsPerPoll)]
    const update = (key: string) =>
      Effect.map(readOne(key), (reading) => {
        readings.delete(key)
        readings.set(key, reading)
      })
    yield* Effect.forEach(due, update, { concurrency: jobsPerPoll, discard: true })
    return keys.flatMap((key) => readings.get(key) ?? []).sort((one, other) => rankOf(one) - rankOf(other))
  })
}
