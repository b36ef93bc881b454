/** Explains a list without entries. */
import * as Effect from "effect/Effect"
import type * as Dlock from "../../src/Dlock.js"
import { escaped } from "../../src/internal/util/listed.js"
import type { Place } from "./otherPrefixes.js"
import { findPrefixes } from "./otherPrefixes.js"
import { whereLooked } from "./place.js"
import { dlock } from "./settings.js"

const describePrefix = ({ keyPrefix, prefix }: Place): string => {
  const name = `"${escaped(prefix)}"`
  if (keyPrefix === undefined) return name
  return `${name} (${keyPrefix === "" ? "without keyPrefix" : `with keyPrefix=${escaped(keyPrefix)}`} in the URL)`
}

/** Says where it has looked, and which other prefixes have locks. It scans for those for up to three seconds. */
export const describeEmptyList = ({ kinds = [], startsWith = "" }: Dlock.ListOptions, hasCronJobs = false) =>
  Effect.gen(function*() {
    const [{ prefix }, places] = [yield* dlock, yield* findPrefixes]
    const others = places.filter((place) => place.prefix !== prefix || place.keyPrefix !== undefined).map(
      describePrefix
    )
    const advice = others.length === 0 ? "" : ` This database has locks under ${others.slice(0, 10).join(", ")}.`
    const what = startsWith === "" ? "nothing" : `no key that starts with "${escaped(startsWith)}"`
    const ofKind = kinds.length === 1 ? ` with --kind ${kinds[0]}` : ""
    const scope = hasCronJobs
      ? " It lists cron jobs and keys that are held or waited for, but no cached results."
      : " It lists only keys that are held or waited for, and no cached results or idle cron jobs."
    return `Found ${what}${ofKind} ${yield* whereLooked}.${scope}${advice}`
  })
