/** `dlock cron`: lists the records of cron jobs. */
import * as Command from "effect/cli/Command"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import type { CronRecord, Crons } from "../../src/internal/cron/access.js"
import { cronsOf } from "../../src/internal/cron/access.js"
import { escaped } from "../../src/internal/util/listed.js"
import { dueFootnote, holderOf, isDue, iso, nextTickOf, resultOf } from "../shared/cronView.js"
import { causeOf } from "../shared/errors.js"
import { toJson } from "../shared/json.js"
import { startsWith } from "../shared/listing.js"
import { whereLooked } from "../shared/place.js"
import { connected, dlock } from "../shared/settings.js"

interface Entry {
  readonly key: string
  readonly record: CronRecord
  readonly now: number
}

/** As many as `dlock ls` reads at a time. */
const concurrency = 200

/** A missing permission is not the fault of one record, so it ends the command. */
const isUnreadable = (error: Dlock.BackendError): boolean =>
  error.reason === "Refused" && !/NOPERM|ACL failure|user executing the script/.test(causeOf(error))

/** Returns nothing for a record that is unreadable, or has expired since the scan. */
const read = (crons: Crons, key: string, json: boolean): Effect.Effect<ReadonlyArray<Entry>, Dlock.BackendError> =>
  crons.inspect(key).pipe(
    Effect.map(({ now, record }) => record === undefined ? [] : [{ key, record, now }]),
    Effect.catchIf(isUnreadable, (error) => {
      const message = `Cannot read the cron job "${key}": ${causeOf(error)}.`
      return Effect.as(Console.error(json ? toJson({ key, message }) : `dlock: ${escaped(message)}`), [])
    })
  )

const fieldsOf = ({ key, now, record }: Entry) => {
  const words = record.schedule.split(" ")
  return {
    key,
    schedule: words.slice(0, -1).join(" "),
    timeZone: words.at(-1) ?? "",
    latestTick: record.state === "New" ? null : iso(record.tick),
    state: record.state,
    nextTick: iso(record.next),
    isDue: isDue(record, now),
    holder: holderOf(record) ?? null
  }
}

const header = ["KEY", "SCHEDULE", "ZONE", "LATEST TICK", "RESULT", "NEXT TICK", "RAN ON"]

/** One long key must not widen every row. */
const widthMax = 48

const cellsOf = (entry: Entry): ReadonlyArray<string> => {
  const { holder, key, latestTick, schedule, timeZone } = fieldsOf(entry)
  const { now, record } = entry
  return [key, schedule, timeZone, latestTick ?? "-", resultOf(record), nextTickOf(record, now), holder ?? "-"]
}

const tableOf = (entries: ReadonlyArray<Entry>): ReadonlyArray<string> => {
  const rows = [header, ...entries.map((entry) => cellsOf(entry).map(escaped))]
  const widths = header.map((_, at) => rows.reduce((width, row) => Math.max(width, row[at]?.length ?? 0), 0))
  return [
    ...rows.map((row) => row.map((cell, at) => cell.padEnd(Math.min(widths[at] ?? 0, widthMax))).join("  ").trimEnd()),
    ...entries.some(({ now, record }) => isDue(record, now)) ? ["", dueFootnote] : []
  ]
}

export const cron = Command.make("cron", { startsWith }, ({ startsWith }) =>
  Effect.gen(function*() {
    const { json } = yield* dlock
    const crons = yield* cronsOf(yield* Dlock.Dlock)
    const keys = (yield* crons.keys).filter((key) => key.startsWith(startsWith))
    const entries = (yield* Effect.forEach(keys, (key) => read(crons, key, json), { concurrency })).flat()
    const lines = json ? entries.map((entry) => toJson(fieldsOf(entry))) : tableOf(entries)
    if (lines.length > 0) yield* Console.log(lines.join("\n"))
    if (keys.length === 0 && !json) {
      const filter = startsWith === "" ? "" : ` whose key starts with "${startsWith}"`
      yield* Console.error(escaped(`dlock: Found no cron job${filter} ${yield* whereLooked}.`))
    }
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription(
      "List the cron jobs that Redis has a record of, sorted by key, with their latest and next ticks. Times are in UTC. " +
        "The schedule is that of the latest tick, so a change shows only after its first tick."
    ),
    Command.withShortDescription("List the cron jobs"),
    Command.withExamples([
      { command: "dlock cron reports/", description: "All jobs whose keys start with reports/" },
      { command: "dlock cron --json | jq 'select(.isDue) | .key'", description: "Jobs whose next tick has passed" }
    ])
  )
