/** The jobs of one layer. Warns of two with one key, which share a record, so either can run in place of the other. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { logWarning, quoted } from "../diagnostics/log.js"
import { makeFork } from "../runtime/fibers.js"
import { cronSwapMillis } from "../timing/limits.js"
import type { Rerun } from "./rerun.js"

interface Sharers {
  /** The oldest first. */
  readonly jobs: Set<Rerun>
  hasWarned: boolean
}

export class Registry {
  private readonly byKey = new Map<string, Sharers>()

  /** The newest job with the key, which may be replacing an older one. */
  get(key: string): Rerun | undefined {
    return Array.from(this.byKey.get(key)?.jobs ?? []).at(-1)
  }

  /** Counts a job until the scope closes. */
  add(key: string, job: Rerun): Effect.Effect<void, never, Scope.Scope> {
    const { byKey } = this
    return Effect.uninterruptible(Effect.gen(function*() {
      const sharers = byKey.getOrInsert(key, { jobs: new Set(), hasWarned: false })
      if (sharers.jobs.add(job).size > 1) {
        const fork = yield* makeFork
        fork(Effect.delay(warnUnlessOldest(key, sharers, job), cronSwapMillis))
      }
      yield* Effect.addFinalizer(() =>
        Effect.sync(() => {
          sharers.jobs.delete(job)
          if (sharers.jobs.size === 0) byKey.delete(key)
        })
      )
    }))
  }
}

const warnUnlessOldest = (key: string, sharers: Sharers, job: Rerun): Effect.Effect<void> =>
  Effect.suspend(() => {
    const [oldest] = sharers.jobs
    if (oldest === job || sharers.hasWarned) return Effect.void
    sharers.hasWarned = true
    return logWarning(
      `Two cron jobs have the key ${quoted([key])}, so either can run in place of the other. If they do different ` +
        "work, give each its own key. To replace a job, stop the old one"
    )
  })
