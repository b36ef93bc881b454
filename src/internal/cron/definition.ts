/** Checks the arguments of `cron`. No retry can cure an invalid one, so it throws a `TypeError`. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Lock from "../../Lock.js"
import type { CronOptions } from "../../Singleton.js"
import * as Options from "../api/options.js"
import { messageOf } from "../diagnostics/foreignErrors.js"
import { excerpt, inQuotes } from "../util/listed.js"
import type { Plan } from "./rules/due.js"
import type { Ticks } from "./rules/ticks.js"
import { ticksOf } from "./rules/ticks.js"

export interface Definition extends Plan {
  readonly key: string
  readonly maxRunMillis: number
  readonly lockOptions: Lock.Options
}

/** The key must be valid. */
export const define = (key: string, expression: string, options: Partial<CronOptions> = {}): Definition => {
  Options.checkObject(options, "{ maxRun, recover }")
  const { lockDelay, maxDelay = "1 hour", maxRun, metadata, recover, timeZone = "UTC", ttl } = options
  // Any default would be wrong for many jobs: it would end a slow run or spare a hung one, and lose a run or repeat it.
  if (maxRun === undefined) throw Options.invalid("maxRun", "the longest time that a run may take, or Infinity", maxRun)
  if (recover === undefined) {
    const choice = "true if the job can safely run twice, even at once, or false to lose a run that a deploy cuts short"
    throw Options.invalid("recover", choice, recover)
  }
  const lockOptions = { ttl, lockDelay, metadata, awaitRelease: true }
  Options.decode(lockOptions, { ttlMillis: Infinity, delayMillis: 0 })
  return {
    key,
    ticks: parse(expression, zoneOf(timeZone)),
    schedule: [...expression.trim().split(/\s+/), timeZone].join(" "),
    maxDelayMillis: Options.maxDelayMillis(maxDelay),
    maxRunMillis: Options.millisOrInfinity("maxRun", maxRun),
    recovers: Options.flag("recover", recover),
    lockOptions
  }
}

/** The runtime accepts these, but `EST` has no daylight saving, `BST` is Bangladesh, and `CST` is not China. */
const misleadingZones = /^(?:[abceimns]st|a[cr]t|ect)$/i

const zoneOf = (name: unknown): DateTime.TimeZone =>
  Option.getOrThrowWith(
    typeof name === "string" && !misleadingZones.test(name) ? DateTime.zoneFromString(name) : Option.none(),
    () => Options.invalid("timeZone", `the name of a time zone, such as "Europe/Berlin"`, name)
  )

/** Lists of every value in every field have 600 characters. */
const expressionLengthMax = 4096

const parse = (expression: unknown, zone: DateTime.TimeZone): Ticks => {
  const invalid = (problem: string) =>
    new TypeError(
      `effect-dlock: the cron expression ${problem}. Write the minute, hour, day, month and weekday, such as ` +
        `"0 3 * * *" or "*/15 8-18 * * mon-fri". With six fields, the second comes first`
    )
  if (typeof expression !== "string") throw invalid(`must be a string, not a value of type ${typeof expression}`)
  const shown = inQuotes(excerpt(expression))
  if (expression.length > expressionLengthMax) throw invalid(`${shown} has over ${expressionLengthMax} characters`)
  const ticks = Result.try(() => ticksOf(expression, zone))
  if (Result.isFailure(ticks)) throw invalid(`${shown} is invalid (${messageOf(ticks.failure)})`)
  if (Result.isFailure(Result.try(() => ticks.success.after(0)))) throw invalid(`${shown} names no date that exists`)
  return ticks.success
}
