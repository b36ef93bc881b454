/** The cron jobs or the leaders of one layer. Warns of two with one key, because either can run in place of the other. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { logWarning, quoted } from "../../diagnostics/log.js"
import { makeFork } from "../../runtime/fibers.js"
import { jobSwapMillis } from "../../timing/limits.js"

interface Sharers<Job> {
  /** The oldest first. */
  readonly jobs: Set<Job>
  hasWarned: boolean
}

export class Registry<Job> {
  private readonly byKey = new Map<string, Sharers<Job>>()

  constructor(private readonly kind: "cron jobs" | "leaders") {}

  /** The newest job with the key, which may be replacing an older one. */
  get(key: string): Job | undefined {
    return Array.from(this.byKey.get(key)?.jobs ?? []).at(-1)
  }

  /** Counts a job until the scope closes. Add it after its start, so that it stops counting when its shutdown begins. */
  add(key: string, job: Job): Effect.Effect<void, never, Scope.Scope> {
    const { byKey, kind } = this
    return Effect.uninterruptible(Effect.gen(function*() {
      const sharers = byKey.getOrInsert(key, { jobs: new Set(), hasWarned: false })
      if (sharers.jobs.add(job).size > 1) {
        const fork = yield* makeFork
        fork(Effect.delay(warnUnlessOldest(kind, key, sharers, job), jobSwapMillis))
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

const warnUnlessOldest = <Job>(kind: string, key: string, sharers: Sharers<Job>, job: Job): Effect.Effect<void> =>
  Effect.suspend(() => {
    const [oldest] = sharers.jobs
    if (oldest === job || sharers.hasWarned) return Effect.void
    sharers.hasWarned = true
    return logWarning(
      `Two ${kind} have the key ${quoted([key])}, so either can run in place of the other. If they do different ` +
        "work, give each its own key. To replace a job, stop the old one"
    )
  })
