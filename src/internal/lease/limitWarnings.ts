import type * as Effect from "effect/Effect"
import { logWarning, quoted } from "../diagnostics/log.js"
import { nameOf } from "../port/key.js"
import type { Acquired } from "../port/store.js"

/** Logs that processes use a semaphore with different numbers of permits (R12, semaphore limits). */
export class LimitWarnings {
  private readonly warned = new Set<string>()

  constructor(readonly fork: (effect: Effect.Effect<void>) => void) {}

  /** Logs once for each semaphore, not at every acquire. */
  warn(formerLimits: Acquired["formerLimits"]): void {
    for (const { claim, limit } of formerLimits) {
      const name = nameOf(claim)
      if (this.warned.has(name)) continue
      this.warned.add(name)
      this.fork(
        logWarning(
          `The semaphore ${
            quoted([claim.key])
          } is used with ${claim.limit} permits here and with ${limit} elsewhere. ` +
            "The latest request sets the limit. Configure the same number in all processes"
        )
      )
    }
  }
}
