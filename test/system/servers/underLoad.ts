/** Processes that contend for everything while their server is replaced. */
import * as Effect from "effect/Effect"
import { atMost, is, ttl, workerOf } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { monotonicMicros } from "../../support/workers.js"
import type { TurnMessage } from "../faults/contending.js"
import { judged } from "../faults/judged.js"

export const commandTimeout = 2_000

/** How long a client may take to resume once there is a new primary. */
const movesWithin = 2_000

/** The new primary grants nothing for that long. */
const grace = ttl

const processes = 3

export interface Replacement {
  readonly what: string
  /** How the processes connect. */
  readonly options: { readonly url: string; readonly [option: string]: string | boolean | object }
  /** Replaces the primary, and waits until clients can discover the new one. */
  readonly replace: Effect.Effect<unknown>
  /** Waits until that many processes have left the old primary. The new one does not know its grants until then. */
  readonly untilLeft: (processes: number) => Effect.Effect<unknown>
  /** The new primary. */
  readonly url: string
}

/** Asserts that all processes resume in time, and that only grants lost with the old primary cause overlaps. */
export const underLoad = ({ options, replace, untilLeft, url, what }: Replacement) =>
  Effect.gen(function*() {
    const settings = { key: "all", ttl, commandTimeout, count: 3, jobMillis: 30, ...options }
    const workers = yield* Effect.all(Array.from({ length: processes }, () => workerOf("all", settings)), {
      concurrency: processes
    })
    yield* until(() => workers.every(({ messages }) => messages.filter(is("entered")).length > 100))
    const from = monotonicMicros()
    yield* replace
    const replacedAt = monotonicMicros()
    yield* untilLeft(processes)
    atMost(`${what}: all have moved`, (monotonicMicros() - replacedAt) / 1_000, movesWithin)
    const enters = (message: any): message is TurnMessage => message.type === "entered" && message.at > replacedAt
    yield* until(() => workers.every(({ messages }) => messages.some(enters)))
    for (const { messages } of workers) {
      atMost(`${what}: first success`, (messages.find(enters)!.at - replacedAt) / 1_000, movesWithin + grace)
    }
    const to = monotonicMicros()
    const losses = [{ from, to, fence: 1_000 * Date.now() }]
    return yield* judged({ workers, nameOf: (i) => `worker ${i}`, url, commandTimeout, losses })
  })
