/** Says which servers are in their grace period. No key shows that unless it is held or waited for. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import { escaped } from "../../src/internal/util/listed.js"
import { formatDuration } from "./view.js"

/** One sentence for each such server, or an empty text. A list of keys must still work if `INFO` is forbidden. */
export const graceNotice: Effect.Effect<string, never, Dlock.Dlock> = Effect.match(Dlock.health, {
  onFailure: () => "",
  onSuccess: ({ servers }) =>
    servers.flatMap(({ address, grace }) =>
      grace === undefined
        ? []
        : [`Redis at ${escaped(address)} grants no new locks for another ${formatDuration(grace)} (grace period).`]
    ).join(" ")
})

export const printGraceNotice: Effect.Effect<void, never, Dlock.Dlock> = Effect.flatMap(
  graceNotice,
  (notice) => notice === "" ? Effect.void : Console.error(`dlock: ${notice}`)
)
