/** `dlock ls`: lists everything that is held or waited for. */
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import type * as Dlock from "../../src/Dlock.js"
import { escaped } from "../../src/internal/util/listed.js"
import { kindFlag, kinds } from "../shared/flags.js"
import { printList, startsWith } from "../shared/listing.js"
import { connected, dlock } from "../shared/settings.js"
import { keepHeapSmall } from "../shared/smallHeap.js"
import type { Place } from "./otherPrefixes.js"
import { findPrefixes } from "./otherPrefixes.js"

const describePlace = ({ keyPrefix, prefix }: Place): string => {
  const name = `"${escaped(prefix)}"`
  if (keyPrefix === undefined) return name
  return `${name} (${keyPrefix === "" ? "without keyPrefix" : `with keyPrefix=${escaped(keyPrefix)}`} in the URL)`
}

/** A wrong prefix looks like an idle system. */
const explainEmptyList = (prefix: string, { kinds = [], startsWith = "" }: Dlock.ListOptions) =>
  Effect.map(findPrefixes, (places) => {
    const others = places.filter((place) => place.prefix !== prefix || place.keyPrefix !== undefined).map(describePlace)
    const advice = others.length === 0 ? "" : ` This database has locks under ${others.slice(0, 10).join(", ")}.`
    const what = startsWith === "" ? "nothing" : `no key that starts with "${escaped(startsWith)}"`
    const ofKind = kinds.length === 1 ? ` with --kind ${kinds[0]}` : ""
    const scope = " It lists only keys that are held or waited for, and no cached results or idle cron jobs."
    process.stderr.write(`dlock: Found ${what}${ofKind} under the prefix "${escaped(prefix)}".${scope}${advice}\n`)
  })

export const ls = Command.make("ls", { startsWith, kinds: kindFlag(kinds) }, (options) =>
  Effect.gen(function*() {
    keepHeapSmall()
    const { json, prefix } = yield* dlock
    const isFound = yield* printList(options, json)
    if (!isFound && !json) yield* explainEmptyList(prefix, options)
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription(
      "List all keys that are held or waited for, in no particular order. SINCE is how long the first holder has held " +
        "the key. LEFT is the time until its lease expires, unless it is renewed."
    ),
    Command.withShortDescription("List the keys that are held or waited for"),
    Command.withExamples([
      { command: "dlock ls orders/", description: "All keys that start with orders/" },
      { command: "dlock ls --json | jq 'select(.waiting > 10) | .key'", description: "Keys with more than ten waiters" }
    ])
  )
