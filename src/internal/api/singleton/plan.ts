/** Checks the options of a leader. No retry can cure an invalid one, so it throws a `TypeError`. */
import type * as Singleton from "../../../Singleton.js"
import { inBackticks } from "../../diagnostics/log.js"
import * as Durations from "../options/durations.js"
import * as Input from "../options/input.js"
import * as LockOptions from "../options/lock.js"
import { refuseUnknown, unknownIn } from "../options/names.js"

export interface Pace {
  readonly everyMillis: number
  readonly maxRunMillis: number
}

export interface Plan {
  readonly key: string
  readonly options: Singleton.Options
  readonly holdMillis: number
  /** Set if the work is one round. */
  readonly pace: Pace | undefined
}

const commonOptions = {
  ...{ every: true, maxRun: true, ttl: true, lockDelay: true, metadata: true, awaitRelease: true, hold: true }
} satisfies Record<Exclude<keyof Singleton.LeaderOptions, "leader">, true>

const optionsOf = { "Singleton.layer": { ...commonOptions, leader: true }, leader: commonOptions }

/** The key must be valid. */
export const planOf = (operation: keyof typeof optionsOf, key: string, given: Singleton.LeaderOptions = {}): Plan => {
  Input.checkObject(given, `{ every: "1 second", maxRun: "30 seconds" }`)
  const known = optionsOf[operation]
  refuseUnknown(operation, unknownIn(given, known), `Its options are ${inBackticks(Object.keys(known))}`)
  LockOptions.decode(given, { ttlMillis: Infinity, delayMillis: 0 })
  return { key, options: given, holdMillis: Durations.holdMillis(given.hold), pace: paceOf(given) }
}

const paceOf = ({ every, maxRun }: Singleton.LeaderOptions): Pace | undefined => {
  if (every === undefined && maxRun === undefined) return undefined
  if (every === undefined) {
    throw new TypeError(
      "effect-dlock: option `maxRun` limits one round of a leader, so it needs the option `every`. Without `every`, " +
        "the job runs for as long as the process leads"
    )
  }
  if (maxRun === undefined) {
    throw new TypeError(
      "effect-dlock: a leader with `every` needs the option `maxRun`. Set it well above the longest healthy round, " +
        `such as "30 seconds". With Infinity, a round that hangs keeps the key from all other processes`
    )
  }
  return {
    everyMillis: Durations.finiteMillis("every", every),
    maxRunMillis: Durations.millisOrInfinity("maxRun", maxRun)
  }
}
