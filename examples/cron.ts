import type { Effect } from "effect"
import { Singleton } from "effect-dlock"

/** Writes a report each night at 03:00. A second run for one night overwrites the same file. */
export const layerReport = <E, R>(writeReport: (file: string) => Effect.Effect<void, E, R>) =>
  Singleton.cron(
    "report",
    "0 3 * * *",
    ({ scheduledAt }) => writeReport(`${scheduledAt.toISOString()}.csv`),
    { timeZone: "Europe/Berlin", maxRun: "30 minutes", recover: true, retry: { times: 5, delay: "1 minute" } }
  )
