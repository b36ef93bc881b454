import { Effect } from "effect"
import { Dlock } from "effect-dlock"
import { randomUUID } from "node:crypto"

export const page = <R>(site: string, path: string, render: Effect.Effect<string, never, R>) =>
  Effect.gen(function*() {
    const generation = yield* Dlock.fanout(`site:${site}`, Effect.sync(() => randomUUID()), { keep: "1 day" })
    return yield* Dlock.fanout(`page:${generation}:${path}`, render, { keep: "10 minutes", maxRun: "30 seconds" })
  })

export const forgetPages = (site: string) => Dlock.forget(`site:${site}`)
