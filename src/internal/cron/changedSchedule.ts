/**
 * Warns of a job that has stopped since its schedule was changed (R71, due ticks). The store learns a schedule at its
 * first tick, so a fleet that is never up at a tick would not run the job again.
 */
import * as Effect from "effect/Effect"
import type { Store } from "../port/store.js"
import type { Definition } from "./definition.js"
import { logUnstored } from "./reports.js"
import type { View } from "./rules/due.js"
import { skippedTick } from "./rules/due.js"

/** A process that was up at the tick has stored it by then, even if it stands back first. */
const storedWithinMillis = 2_000

/** `view` is the store's first answer to this process. */
export const warnOfSkippedTick = (store: Store, definition: Definition, view: View): Effect.Effect<void> => {
  const tick = skippedTick(definition, view)
  if (tick === undefined) return Effect.void
  const warning = logUnstored(definition.key, tick, view.record)
  const waitMillis = tick + storedWithinMillis - view.now
  if (waitMillis <= 0) return warning
  const stored = Effect.delay(store.advance(definition.key), waitMillis)
  // An outage has its own lines.
  return Effect.ignore(
    Effect.flatMap(stored, ({ record }) => record?.tick === view.record.tick ? warning : Effect.void)
  )
}
