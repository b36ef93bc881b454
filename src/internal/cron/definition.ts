/** Checks the arguments of `cron`. No retry can cure an invalid one, so it throws a `TypeError`. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import type * as Lock from "../../Lock.js"
import type { CronOptions } from "../../Singleton.js"
import * as Durations from "../api/options/durations.js"
import * as Input from "../api/options/input.js"
import * as LockOptions from "../api/options/lock.js"
import { refuseUnknown, unknownIn } from "../api/options/names.js"
import { messageOf } from "../diagnostics/foreignErrors.js"
import { inBackticks } from "../diagnostics/log.js"
import { excerpt, inQuotes } from "../util/listed.js"
import type { Plan } from "./rules/due.js"
import type { Ticks } from "./rules/ticks.js"
import { ticksOf } from "./rules/ticks.js"

export interface Definition extends Plan {
  readonly key: string
  readonly lockOptions: Lock.Options
}

const cronOptions = {
  ...{ timeZone: true, maxDelay: true, maxRun: true, recover: true, retry: true },
  ...{ ttl: true, lockDelay: true, metadata: true }
} satisfies Record<keyof CronOptions, true>

/** The key must be valid. */
export const define = (key: string, expression: string, options: Partial<CronOptions> = {}): Definition => {
  Input.checkObject(options, `{ maxRun: "1 hour", recover: false }`)
  refuseUnknown("cron", unknownIn(options, cronOptions), `Its options are ${inBackticks(Object.keys(cronOptions))}`)
  const { lockDelay, maxDelay, maxRun, metadata, recover, retry, timeZone = "UTC", ttl } = options
  if (maxRun === undefined || recover === undefined) throw missingOptions({ maxRun, recover })
  const lockOptions = { ttl, lockDelay, metadata, awaitRelease: true }
  LockOptions.decode(lockOptions, { ttlMillis: Infinity, delayMillis: 0 })
  const isMaxDelayGiven = maxDelay !== undefined
  const maxDelayMillis = Durations.maxDelayMillis(isMaxDelayGiven ? maxDelay : "1 hour")
  return {
    key,
    ticks: parse(expression, zoneOf(timeZone)),
    schedule: [...expression.trim().split(/\s+/), timeZone].join(" "),
    maxDelayMillis,
    isMaxDelayGiven,
    maxRunMillis: Durations.millisOrInfinity("maxRun", maxRun),
    recovers: Input.flag("recover", recover),
    retry: retry === undefined ? undefined : retryOf(retry, isMaxDelayGiven ? maxDelayMillis : Infinity),
    lockOptions
  }
}

const retryOptions = { times: true, delay: true } satisfies Record<keyof NonNullable<CronOptions["retry"]>, true>

const retryOf = (retry: NonNullable<CronOptions["retry"]>, maxDelayMillis: number): Plan["retry"] => {
  const example = `{ times: 5, delay: "1 minute" }`
  if (!Predicate.isObject(retry)) throw Input.invalid("retry", `an object such as ${example}`, retry)
  const unknown = unknownIn(retry, retryOptions).map((name) => `retry.${name}`)
  refuseUnknown("cron", unknown, `Write \`retry: ${example}\``)
  const times = Input.count("retry.times", retry.times)
  const delayMillis = Durations.finiteMillis("retry.delay", retry.delay)
  if (delayMillis >= maxDelayMillis) {
    throw Input.invalid("retry.delay", "shorter than `maxDelay`, after which no retry starts", retry.delay)
  }
  return times === 0 ? undefined : { times, delayMillis }
}

/** Any default would be wrong for many jobs: it would end a slow run or spare a hung one, and lose a run or repeat it. */
const howToChoose = {
  maxRun:
    `Set \`maxRun\` well above the longest healthy run, such as "1 hour". With Infinity, a run that hangs blocks ` +
    "all later ticks",
  recover: "Set `recover: true` only if the job can safely run twice: a run that a deploy or a crash interrupts then " +
    "starts again. With `recover: false`, that run is logged and stays unfinished"
}

const missingOptions = (given: Record<keyof typeof howToChoose, unknown>): TypeError => {
  const names = (["maxRun", "recover"] as const).filter((name) => given[name] === undefined)
  const needed = `${names.length > 1 ? "options" : "option"} ${names.map((name) => `\`${name}\``).join(" and ")}`
  const advice = names.map((name) => howToChoose[name]).join(". ")
  return new TypeError(`effect-dlock: a cron job needs the ${needed}. ${advice}`)
}

/** The abbreviations that the runtime accepts, but that many people use for another zone than the one given here. */
const misleadingZones = new Map(Object.entries({
  ...{ ACT: "Australia/Darwin", ART: "Africa/Cairo", AST: "America/Anchorage", BST: "Asia/Dhaka" },
  ...{ CST: "America/Chicago", ECT: "Europe/Paris", IST: "Asia/Kolkata", MIT: "Pacific/Apia" },
  ...{ NST: "Pacific/Auckland", PRT: "America/Puerto_Rico", PST: "America/Los_Angeles" },
  ...{ SST: "Pacific/Guadalcanal", VST: "Asia/Ho_Chi_Minh" },
  ...{ EST: "-05:00 without daylight saving time", MST: "-07:00 without daylight saving time" }
}))

/** Without this advice, people try `Etc/GMT+7`, which is valid, but seven hours behind UTC. */
const adviceOnOffset = (name: unknown): string => {
  const offset = typeof name === "string" ? /^(?:GMT|UTC)? ?([+-])(\d\d?)(?::?(\d\d))?$/i.exec(name) : null
  if (offset === null) return ""
  const [, sign, hours = "", minutes = "00"] = offset
  return `. For a fixed offset from UTC, write "${sign}${hours.padStart(2, "0")}:${minutes}"`
}

const zoneOf = (name: unknown): DateTime.TimeZone => {
  const readAs = typeof name === "string" ? misleadingZones.get(name.toUpperCase()) : undefined
  if (readAs !== undefined) {
    throw new TypeError(
      `effect-dlock: option \`timeZone\` is the ambiguous abbreviation "${name}", which JavaScript reads as ${readAs}. ` +
        `Use the full name of the zone that you mean, such as "Europe/London" or "America/New_York"`
    )
  }
  return Option.getOrThrowWith(
    // Effect 3 takes "GMT" for the beginning of an offset.
    typeof name === "string" ? DateTime.zoneFromString(name.replace(/^GMT$/i, "UTC")) : Option.none(),
    () => {
      const { message } = Input.invalid("timeZone", `the name of a time zone, such as "Europe/Berlin"`, name)
      return new TypeError(message + adviceOnOffset(name))
    }
  )
}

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
