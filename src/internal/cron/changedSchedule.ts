/**
 * Warns of a job that has stopped since its schedule was changed (R71, due ticks). The store learns a schedule at its
 * first tick, so a fleet that is never up at a tick would not run the job again.
 */
import * as Effect from "effect/Effect"
import type { Store } from "../port/store.js"
import type { Definition } from "./definition.js"
import type { Ledger } from "./ledger.js"
import { logUnstored } from "./reports.js"
import type { View } from "./rules/due.js"
import { skippedTick } from "./rules/due.js"

/** A process that was up at the tick stores it this soon after the key is free, even if it polls or stands back. */
const storedWithinMillis = 10_000

/** `view` is the store's first answer to this process. Interrupt it when the job shuts down. */
export const warnOfSkippedTick = (
  store: Store,
  definition: Definition,
  ledger: Ledger,
  view: View
): Effect.Effect<void> => {
  const { key } = definition
  const tick = skippedTick(definition, view)
  if (tick === undefined) return Effect.void
  const warning = logUnstored(key, tick, view.record)
  // A service that scales to zero may not stay up for that long.
  const pause = Effect.onInterrupt(
    Effect.sleep(storedWithinMillis),
    () => ledger.pending === view.pending ? warning : Effect.void
  )
  const isSkipped = Effect.zipWith(
    store.inspect({ kind: "lock", key }, "brief"),
    store.advance(key),
    ({ used }, { record }) => used === 0 && record?.tick === view.record.tick
  )
  // An outage has its own lines.
  return Effect.ignore(Effect.flatMap(Effect.andThen(pause, isSkipped), (is) => is ? warning : Effect.void))
}
