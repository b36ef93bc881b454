/** The cron jobs of one layer. */
import * as Effect from "effect/Effect"
import { withErrorsNamed } from "../api/reporting/errorNames.js"
import { publicOperation } from "../api/reporting/spans.js"
import type { Env } from "../api/request.js"
import { Registry } from "../api/singleton/registry.js"
import { quoted } from "../diagnostics/log.js"
import * as Key from "../port/key.js"
import type { Page, Stores } from "../port/stores.js"
import type { Crons } from "./access.js"
import { pause, resume } from "./pause.js"
import type { Rerun } from "./rerun.js"
import type { SchedulerOptions } from "./scheduler.js"
import { startSchedule } from "./scheduler.js"

const notRegistered = (key: string): TypeError =>
  new TypeError(
    `effect-dlock: \`rerun\` found no cron job ${
      quoted([key])
    } in this process. Call it where the job is registered, ` +
      "with the same `Dlock` layer or instance"
  )

export const makeCrons = (env: Env, store: Stores, options: SchedulerOptions): Crons => {
  const registry = new Registry<Rerun>("cron jobs")
  return {
    start: (definition, job) =>
      Effect.flatMap(startSchedule(env, definition, job, options), (rerun) => registry.add(definition.key, rerun)),
    rerun: (key) =>
      Effect.flatMap(Effect.fromResult(Key.validate(key)), () => registry.get(key) ?? Effect.die(notRegistered(key)))
        .pipe(
          publicOperation("rerun", key)
        ),
    pause: (key, duration) => pause(store, key, duration).pipe(publicOperation("pause", key)),
    resume: (key) => resume(store, key).pipe(publicOperation("resume", key)),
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
