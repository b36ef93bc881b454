/** Parses values as people type them. An environment variable is text, whatever type a program declares for it. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import { escapeOf } from "./listed.js"

/** Turns digits into a number, and leaves anything else to the option's own check. */
export const fromDigits = <A>(input: A): A | number =>
  typeof input === "string" && /^\s*\d+\s*$/.test(input) ? Number(input) : input

const units: ReadonlyArray<readonly [names: RegExp, millis: number]> = [
  [/^(ms|msecs?|millis?|milliseconds?)$/, 1],
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, 60_000],
  [/^(h|hrs?|hours?)$/, 3_600_000],
  [/^(d|days?)$/, 86_400_000],
  [/^(w|weeks?)$/, 604_800_000]
]

/** ISO 8601, without units of variable length. */
const iso = /^p(?!$)(?:[\d.]+w)?(?:[\d.]+d)?(?:t(?!$)(?:[\d.]+h)?(?:[\d.]+m)?(?:[\d.]+s)?)?$/

/** As the first unit, an `M` can mean months. In `1H30M` it cannot. */
const mayBeMonths = /^\s*[\d.]+\s*M(?![A-Za-z])/

/** What Effect accepts. For any other text its parser throws and catches, which is too slow to do on every call. */
const effectSyntax = /^(?:-?\d+(?:\.\d+)?\s+(?:nano|micro|milli|second|minute|hour|day|week)s?|-infinity)$/

/** Parses `500ms`, `5 Min`, `1h30m`, `PT30S`, `0`, `Infinity`, and what Effect accepts, such as `30 seconds`. */
export const parseDuration = (given: string): Option.Option<Duration.Duration> => {
  const text = given.trim().toLowerCase()
  if (text === "0") return Option.some(Duration.zero)
  if (text === "infinity") return Option.some(Duration.infinity)
  // SAFETY: the result is `None` if the text is not a duration. Only `-Infinity` needs a capital letter.
  if (effectSyntax.test(text)) return Duration.fromInput(text.replace("-infinity", "-Infinity") as Duration.Input)
  const parts = (iso.test(text) ? text.replace(/[pt]/g, "") : text)
    .split(/(?<=[a-z])\s*(?=\d)/)
    .map((part) => {
      const [, amount, unit = ""] = /^(\d+(?:\.\d+)?)\s*([a-z]+)$/.exec(part) ?? []
      return Number(amount) * (units.find(([names]) => names.test(unit))?.[1] ?? NaN)
    })
  const millis = parts.reduce((sum, part) => sum + part, 0)
  return Number.isNaN(millis) || mayBeMonths.test(given) ? Option.none() : Option.some(Duration.millis(millis))
}

/** What an ambiguous duration needs. Bare digits would be milliseconds here, but often mean seconds. */
export const clarificationOf = (text: string): string | undefined =>
  /^\s*[\d.]+\s*$/.test(text) && text.trim() !== "0"
    ? `a unit, as in "${text.trim()}s" or "${text.trim()}ms"`
    : mayBeMonths.test(text)
    ? `"m" for minutes or "d" for days, because "M" can mean months`
    : undefined

/** Characters that do not show, except those that belong to the spelling of some languages and of emoji. */
const invisible = /(?!\p{Join_Control}|\p{Emoji_Component})[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u

/** JSON leaves most invisible characters as they are. */
const showInvisible = (text: string): string => JSON.stringify(text).replace(/[^\S ]|[\p{Cc}\p{Cf}]/gu, escapeOf)

/**
 * Warns of a prefix that is not what it looks like, as after a shell has read a file with Windows line ends. Correcting
 * it would leave behind what is stored under it.
 */
export const prefixWarning = (prefix: string): string | undefined =>
  prefix === prefix.trim() && !invisible.test(prefix)
    ? undefined
    : `The value of option \`prefix\` has surrounding whitespace or an invisible character: ${
      showInvisible(prefix)
    }. ` +
      "It shares no locks with a prefix that only looks the same. Stop all processes that use it, then correct it"
