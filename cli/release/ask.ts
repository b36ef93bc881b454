/** Asks the holders of a key to stop, and says what to do about those that do not. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import type { Holder, Kind } from "../../src/Operations.js"
import { count, countAsked, formatDuration, isExpired, quote, showMetadata } from "../shared/view.js"

/** The holders that the command is about. */
export interface Target {
  readonly key: string
  readonly kinds: ReadonlyArray<Kind>
  readonly fencingToken: number | undefined
}

export interface Asked {
  /** The number of holders that Redis has found. */
  readonly reached: number
  /** What they looked like just before. */
  readonly holders: ReadonlyArray<Holder>
  /** Whether the command has seen a holder, which can have left since. */
  readonly wasHeld: boolean
}

/** Redis searches all holders for each token, so more than this many are asked with one command. */
const askedSinglyMax = 100

const askKind = ({ fencingToken, key }: Target, kind: Kind) =>
  Effect.gen(function*() {
    const { holders } = yield* Dlock.inspect(key, kind)
    const seen = holders.filter((holder) => fencingToken === undefined || holder.fencingToken === fencingToken)
    if (seen.length > askedSinglyMax) {
      return { reached: yield* Dlock.askRelease(key, kind), holders: seen, wasHeld: true }
    }
    const counts = yield* Effect.forEach(
      seen,
      ({ fencingToken }) => Dlock.askRelease(key, kind, { fencingToken }),
      { concurrency: "unbounded" }
    )
    const found = seen.filter((_, at) => counts[at] !== 0)
    return { reached: found.length, holders: found, wasHeld: seen.length > 0 }
  })

/** Asks each holder by its fencing token, so that one that gets the key meanwhile is not stopped in its place. */
export const ask = (target: Target) =>
  Effect.map(Effect.forEach(target.kinds, (kind) => askKind(target, kind)), (all): Asked => ({
    reached: all.reduce((sum, { reached }) => sum + reached, 0),
    holders: all.flatMap(({ holders }) => holders),
    wasHeld: all.some(({ wasHeld }) => wasHeld)
  }))

const followUpsMax = 10

/** Gives flags instead of a command, which would need the URL with its password, and a key that is safe in any shell. */
const followUpOf = (holder: Holder): string => {
  const { fencingToken, lockDelay, metadata, remaining } = holder
  const delay = formatDuration(lockDelay)
  const end = isExpired(holder)
    ? `lease expired, lockDelay ends in ${delay}`
    : `${formatDuration(remaining)} left${Duration.isZero(lockDelay) ? "" : `, plus a lockDelay of ${delay}`}`
  return `  ${metadata === "" ? "" : `${showMetadata(metadata)}, `}${end}: --force --token ${fencingToken}`
}

const adviceOn = ({ fencingToken }: Target, holders: ReadonlyArray<Holder>): ReadonlyArray<string> => {
  if (holders.length === 0) return []
  const more = holders.length - followUpsMax
  const flags = fencingToken === undefined ? "that holder's flags" : "these flags in place of its --token"
  return [
    `If the work has certainly stopped and you cannot wait, repeat this command with ${flags}:`,
    ...holders.slice(0, followUpsMax).map(followUpOf),
    ...more > 0 ? [`  and ${more} more, whose tokens dlock inspect shows`] : []
  ]
}

/** A reservation ends immediately, because no process works under it. An expired lease stays until its `lockDelay` ends. */
export const describeAsked = (target: Target, { holders, reached }: Asked): string => {
  const { key } = target
  if (reached === 0) return `Asked nobody to stop, because whoever held ${quote(key)} has just left.`
  const staying = holders.filter(({ isKept }) => !isKept)
  const { expired, reserved } = countAsked(holders)
  const asked = reached - reserved - expired
  return [
    ...reserved > 0 ? [`Ended ${count(reserved, "reservation")} of ${quote(key)} (a hold or a ticket).`] : [],
    ...asked > 0
      ? [
        `Asked ${count(asked, "holder")} of ${quote(key)} to stop.`,
        "A holder that has died cannot respond, but its lease ends automatically in the time that it has left."
      ]
      : [],
    ...expired > 0 ? [`${quote(key)} has ${count(expired, "expired lease")}.`] : [],
    ...adviceOn(target, staying)
  ].join("\n")
}
