/** Flags that several commands share: durations, and kinds of keys. */
import * as Flag from "effect/cli/Flag"
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"

const units: ReadonlyArray<readonly [names: RegExp, millis: number]> = [
  [/^(ms|msecs?|millis?|milliseconds?)$/, 1],
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, 60_000],
  [/^(h|hrs?|hours?)$/, 3_600_000],
  [/^(d|days?)$/, 86_400_000],
  [/^(w|weeks?)$/, 604_800_000]
]

/** ISO 8601, without units of variable length. */
const iso = /^P(?!$)(?:[\d.]+W)?(?:[\d.]+D)?(?:T(?!$)(?:[\d.]+H)?(?:[\d.]+M)?(?:[\d.]+S)?)?$/

/**
 * Parses `500ms`, `30 s`, `5min`, `1h30m`, `PT30S`, `0`, and what Effect accepts, such as `30 seconds` and `Infinity`.
 */
export const parseDuration = (text: string): Option.Option<Duration.Duration> => {
  const written = text.trim()
  if (written === "0") return Option.some(Duration.zero)
  // SAFETY: the result is `None` if the text is not a duration.
  const parsedByEffect = Duration.fromInput(written as Duration.Input)
  if (Option.isSome(parsedByEffect)) return parsedByEffect
  const parts = (iso.test(written) ? written.replace(/[PT]/g, "").toLowerCase() : written)
    .split(/(?<=[a-z])\s*(?=\d)/)
    .map((part) => {
      const [, amount, unit = ""] = /^(\d+(?:\.\d+)?)\s*([a-z]+)$/.exec(part) ?? []
      return Number(amount) * (units.find(([names]) => names.test(unit))?.[1] ?? NaN)
    })
  const millis = parts.reduce((sum, part) => sum + part, 0)
  return Number.isNaN(millis) ? Option.none() : Option.some(Duration.millis(millis))
}

const expected = (text: string): string =>
  /^\s*[\d.]+\s*$/.test(text)
    ? `a unit, as in "${text.trim()}s" or "${text.trim()}ms"`
    : `a duration like 30s, 5m or 1h30m, not "${text}"`

/** Parses the text of a flag, or of the variable that is its default. */
export const toDuration = (flag: Flag.Flag<string>): Flag.Flag<Duration.Duration> =>
  flag.pipe(Flag.withMetavar("duration"), Flag.filterMap(parseDuration, expected))

export const durationFlag = (name: string): Flag.Flag<Duration.Duration> => toDuration(Flag.String(name))

export const lockKinds = ["lock", "semaphore", "readWriteLock"] as const

export const kinds = [...lockKinds, "flight"] as const

/** The kind of a key. One key can have several kinds at once. */
export const kindFlag = <const Kinds extends ReadonlyArray<string>>(kinds: Kinds) =>
  Flag.Literals("kind", kinds).pipe(
    Flag.map((kind): ReadonlyArray<Kinds[number]> => [kind]),
    Flag.withDescription("Only this kind. Defaults to all"),
    Flag.withDefault(kinds)
  )
