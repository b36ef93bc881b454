/** Flags that several commands share: durations, and kinds of keys. */
import * as Flag from "effect/cli/Flag"
import type * as Duration from "effect/Duration"
import { clarificationOf, parseDuration } from "../../src/internal/util/text.js"

const expected = (text: string): string => clarificationOf(text) ?? `a duration like 30s, 5m or 1h30m, not "${text}"`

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
