/** Decodes the options that are durations, each with its range, to milliseconds. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import { clarificationOf, parseDuration } from "../../util/text.js"
import { invalid } from "./input.js"

/** Longer than any lease should be, and small enough that the sum of several times is a safe integer. */
export const millisMax = Duration.toMillis("365 days")

/** A shorter lease expires before its caller can use it, because clocks differ and a round trip takes time. */
const millisMin = 10

/** The units of a duration that is written as an object, which Effect 4 accepts. */
const units = ["weeks", "days", "hours", "minutes", "seconds", "milliseconds", "microseconds", "nanoseconds"]

/** The durations of Temporal and Luxon have these units as getters, which `Object.entries` does not list. */
const hasCalendarUnit = (input: unknown): boolean =>
  ["years", "quarters", "months"].some((unit) => Reflect.get(Object(input), unit))

/**
 * Whether Effect would silently read the input, or a part of it, as zero: `NaN`, which an unset variable gives, a unit
 * that it does not know, or an object without units, such as a `Date` or a promise.
 */
const isMisread = (input: unknown): boolean => {
  if (typeof input !== "object" || input === null || Duration.isDuration(input)) return Number.isNaN(input)
  if (Array.isArray(input)) return input.some(Number.isNaN)
  const amounts = units.map((unit): unknown => Reflect.get(input, unit)).filter((amount) => amount !== undefined)
  return hasCalendarUnit(input) || amounts.length === 0 || amounts.some((amount) => Number.isNaN(Number(amount))) ||
    Object.entries(input).some(([name, amount]) => !units.includes(name) && typeof amount === "number" && amount !== 0)
}

/** Undefined if the input is not a duration. */
export const toMillis = (input: Duration.Input): number | undefined => {
  if (typeof input === "string") return millisByText.get(input) ?? parseMillis(input)
  return isMisread(input) ? undefined : millisOf(Duration.fromInput(input))
}

const millisOf = (duration: Option.Option<Duration.Duration>): number | undefined =>
  Option.getOrUndefined(Option.map(duration, Duration.toMillis))

/** A program passes the same few texts in every call, and parsing one takes a tenth of a cache hit. */
const millisByText = new Map<string, number>()
const textsMax = 100

const parseMillis = (text: string): number | undefined => {
  const millis = millisOf(parseDuration(text))
  if (millisByText.size === textsMax) millisByText.clear()
  if (millis !== undefined) millisByText.set(text, millis)
  return millis
}

export const adviceOn = (input: unknown): string => {
  if (hasCalendarUnit(input)) return ". Write days instead of months or years, whose length varies"
  const needed = typeof input === "string" ? clarificationOf(input) : undefined
  return needed === undefined ? "" : `. Write ${needed}`
}

const invalidDuration = (name: string, range: string, input: unknown): TypeError =>
  new TypeError(invalid(name, `a duration of ${range}`, input).message + adviceOn(input))

export const finiteMillis = (name: string, input: Duration.Input): number => inRange(name, input, toMillis(input))

const inRange = (name: string, input: Duration.Input, millis: number | undefined): number => {
  if (millis !== undefined && millis >= millisMin && millis <= millisMax) return millis
  throw invalidDuration(name, `at least ${millisMin} millis and at most 365 days, such as "10 seconds"`, input)
}

export const millisOrZero = (name: string, input: Duration.Input | undefined, ifInfinite = Infinity): number => {
  if (input === undefined) return 0
  const millis = toMillis(input)
  return millis === 0 ? 0 : inRange(name, input, millis === Infinity ? ifInfinite : millis)
}

/** Infinity means as long as possible. A huge number is an error, because it is probably a timestamp. */
export const cacheMillis = (name: string, input: Duration.Input | undefined): number =>
  millisOrZero(name, input, millisMax)

export const millisOrInfinity = (name: string, input: Duration.Input | undefined): number =>
  input === undefined || toMillis(input) === Infinity ? Infinity : finiteMillis(name, input)

/** Any short time is valid, because a caller may pass what is left of a time limit. */
export const waitMillisOf = (name: string, input: Duration.Input): number => {
  const millis = toMillis(input)
  if (millis !== undefined && (millis <= millisMax || millis === Infinity)) return millis
  throw invalidDuration(name, "at most 365 days, such as \"10 seconds\"", input)
}

/** How long to reserve the key of a singleton. */
export const holdMillis = (input: Duration.Input | undefined): number => millisOrZero("hold", input)

/** How long after its tick a cron job may start. Timers and round trips take a while, so less would lose ticks. */
export const maxDelayMillis = (input: Duration.Input): number => {
  const millis = toMillis(input)
  if (millis !== undefined && millis >= 1_000 && millis <= millisMax) return millis
  throw invalidDuration("maxDelay", `at least 1 second and at most 365 days, such as "1 hour"`, input)
}

/** How long a lost lease keeps its key unavailable. */
export const delayMillis = (input: Duration.Input | undefined): number => millisOrZero("lockDelay", input)

/** Effect 3 reads a negative number as zero, but a mistake must not turn a protection off. */
export const isZero = (input: Duration.Input): boolean =>
  typeof input === "number" ? input === 0 : toMillis(input) === 0

/** Effect 3 reads a negative number or text as zero. */
export const isNegative = (input: Duration.Input = 0): boolean =>
  typeof input === "object" ? (toMillis(input) ?? 0) < 0 : String(input).trim().startsWith("-")

/** How long Redis grants nothing after a restart. Every lease of the layer must end within that time. */
export const graceMillis = (input: Duration.Input | undefined, ttlMillis: number, or = ""): number | undefined => {
  if (input === undefined) return undefined
  const millis = toMillis(input)
  if (millis !== undefined && millis >= ttlMillis && millis <= millisMax) return millis
  throw invalidDuration("graceAfterRestart", `at least \`ttl\` and at most 365 days${or}`, input)
}
