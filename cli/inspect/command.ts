/** `dlock inspect`: shows one key with all its holders. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import { escaped } from "../../src/internal/util/listed.js"
import { kindFlag, kinds } from "../shared/flags.js"
import { toJson } from "../shared/json.js"
import { printWhereLooked } from "../shared/place.js"
import { connected, dlock } from "../shared/settings.js"
import type { Inspection } from "../shared/view.js"
import { count, delayOf, formatDuration, holdersOf, isExpired, showMetadata, waitingIn } from "../shared/view.js"
import { showCron } from "./cron.js"

const cacheOf = (inspection: Inspection) => inspection.kind === "flight" ? inspection.cached : undefined

const isInUse = (inspection: Inspection): boolean =>
  holdersOf(inspection).length > 0 || waitingIn(inspection) > 0 || cacheOf(inspection) !== undefined

const describeCache = ({ age, expiresIn, freshFor, isFailure }: NonNullable<ReturnType<typeof cacheOf>>): string =>
  [
    `  cached ${isFailure ? "failure" : "result"}`,
    `${formatDuration(age)} old`,
    ...Duration.isZero(freshFor)
      ? ["stale"]
      : Duration.equals(freshFor, expiresIn)
      ? []
      : [`stale in ${formatDuration(freshFor)}`],
    `expires in ${formatDuration(expiresIn)}`
  ].join(", ")

const describeHolder = (holder: ReturnType<typeof holdersOf>[number]): string => {
  const { fencingToken, heldFor, isKept, metadata, remaining } = holder
  return [
    `  since ${formatDuration(heldFor)}`,
    isExpired(holder)
      ? `lease expired, lockDelay ends in ${formatDuration(delayOf([holder]))}`
      : `${formatDuration(remaining)} left`,
    ...fencingToken === undefined ? [] : [`fencing token ${fencingToken}`],
    ...isKept ? ["finished, key reserved"] : [],
    ...metadata === "" ? [] : [showMetadata(metadata)]
  ].join(", ")
}

const describe = (inspection: Inspection): string => {
  const holders = holdersOf(inspection)
  const expired = holders.filter(isExpired).length
  const cache = cacheOf(inspection)
  const grace = inspection.kind === "flight" ? undefined : inspection.grace
  const idle = cache !== undefined ? "cached" : grace === undefined ? "free" : "no holder"
  const what = [
    ...holders.length > expired ? [count(holders.length - expired, "holder")] : [],
    ...expired > 0 ? [count(expired, "expired lease")] : []
  ].join(", ") || idle
  return [
    `${inspection.kind} "${escaped(inspection.key)}": ${what}, ${waitingIn(inspection)} waiting`,
    ...holders.map(describeHolder),
    ...cache === undefined ? [] : [describeCache(cache)],
    ...inspection.kind === "flight" && holders.length > 0
      ? ["  To stop this shared job and fail its callers, use dlock cancel."]
      : [],
    ...grace === undefined ? [] : [`  Redis grants no new locks for another ${formatDuration(grace)} (grace period)`]
  ].join("\n")
}

const input = {
  key: Argument.String("key").pipe(Argument.withDescription("The lock, or the id of a fanout")),
  kinds: kindFlag(kinds)
}

export const inspect = Command.make("inspect", input, ({ key, kinds }) =>
  Effect.gen(function*() {
    const { json } = yield* dlock
    const all = yield* Effect.forEach(kinds, (kind) => Dlock.inspect(key, kind), { concurrency: "unbounded" })
    const inUse = all.filter(isInUse)
    for (const inspection of inUse.length > 0 ? inUse : all.slice(0, 1)) {
      yield* Console.log(json ? toJson(inspection) : describe(inspection))
    }
    if (json) return
    const isCronJob = kinds.includes("lock") && (yield* showCron(key))
    if (inUse.length === 0 && !isCronJob) yield* printWhereLooked
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription(
      "Show the holders of a key, their remaining time, the number of waiters, the age of a cached result, and " +
        "the latest ticks of a cron job."
    ),
    Command.withShortDescription("Show who holds a key"),
    Command.withExamples([
      { command: "dlock inspect nightly-report" },
      { command: "dlock inspect nightly-report --json | jq .waiting", description: "The number of waiters" }
    ])
  )
