/** Stops workers that contend for everything, and judges their history. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { is, slack, ttl, untilOnlyFences } from "../../support/faults.js"
import { until } from "../../support/until.js"
import type { Worker } from "../../support/workers.js"
import { monotonicMicros } from "../../support/workers.js"
import type { Verdict } from "../soak/judge.js"
import { judge } from "../soak/judge.js"
import type { Heard, Loss } from "../soak/record.js"
import { hasAll } from "../soak/record.js"

export interface Contention {
  readonly workers: ReadonlyArray<Worker>
  readonly nameOf: (index: number) => string
  readonly url: string
  readonly commandTimeout: number
  readonly losses: ReadonlyArray<Loss>
}

/** The messages of the contenders so far. Later messages are added to the same arrays. */
export const heardOf = ({ nameOf, workers }: Pick<Contention, "nameOf" | "workers">): ReadonlyArray<Heard> =>
  workers.map(({ messages }, i) => ({ name: nameOf(i), messages, stops: [], diedAt: undefined, closed: "success" }))

/** Stops the contenders once each has acquired everything again, and asserts that no guarantee was violated. */
export const judged = (
  contention: Contention
): Effect.Effect<{ readonly found: Verdict; readonly processes: ReadonlyArray<Heard> }> =>
  Effect.gen(function*() {
    const { commandTimeout, losses, url, workers } = contention
    const healedAt = monotonicMicros()
    const heard = heardOf(contention)
    yield* until(() => heard.every((process) => hasAll(process, healedAt)))
    const processes = yield* Effect.forEach(workers, (worker, i) => {
      worker.send("stop")
      return Effect.promise(async () => ({ ...heard[i]!, closed: (await worker.next(is("closed"))).exit }))
    }, { concurrency: "unbounded" })
    yield* untilOnlyFences(url, 2 * ttl + commandTimeout + slack)
    const found = judge({ processes, faults: [], losses, healedAt, permits: 3, ttl, commandTimeout, left: [] })
    assert.deepStrictEqual(found.violations, [])
    return { found, processes }
  })
