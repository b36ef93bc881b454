/** The cron jobs of one layer. */
import * as Effect from "effect/Effect"
import { withErrorsNamed } from "../api/errorNames.js"
import type { Env } from "../api/request.js"
import { publicOperation } from "../api/spans.js"
import type { Page, Stores } from "../port/stores.js"
import type { Crons } from "./access.js"
import type { SchedulerOptions } from "./scheduler.js"
import { startSchedule } from "./scheduler.js"
import { SharedKeys } from "./sharedKeys.js"

export const makeCrons = (env: Env, store: Stores, options: SchedulerOptions): Crons => {
  const sharedKeys = new SharedKeys()
  return {
    // In this order, a job stops counting when its shutdown begins, and not when its last run has ended.
    start: (definition, job) =>
      Effect.andThen(startSchedule(env, definition, job, options), sharedKeys.add(definition.key)),
    inspect: (key) => store.advance(key).pipe(publicOperation("inspect", key)),
    keys: Effect.gen(function*() {
      const keys = new Set<string>()
      for (let from: string | undefined = ""; from !== undefined;) {
        const page: Page = yield* store.names(from)
        for (const { key, kind } of page.names) if (kind === "cron") keys.add(key)
        from = page.next
      }
      return [...keys].sort()
    }).pipe(withErrorsNamed("list"))
  }
}
