/** Runs the latest tick of a job again, on request (R88, retries and reruns). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { BackendError } from "../../DlockError.js"
import type { CronRecord } from "../port/cronRecord.js"
import type { Fork } from "../runtime/fibers.js"
import { cronPollMillis, cronRetryMillis } from "../timing/limits.js"
import type { Ledger } from "./ledger.js"
import type { Plan, View } from "./rules/due.js"
import { rerunOf } from "./rules/due.js"

/** Succeeds with whether it has started a run, and does not wait for its end. */
export type Rerun = Effect.Effect<boolean, BackendError>

/** What the holder of the lock does instead of the work that is due. */
export interface RerunRequest {
  readonly startOf: (view: View) => CronRecord | undefined
  /** Called when the store has confirmed that start. */
  readonly onStart: () => void
}

/** A failure is stored before its run has released the key, so the key is tried for a while. */
const triesMax = cronPollMillis / cronRetryMillis

export const makeRerun = (
  plan: Plan,
  ledger: Ledger,
  fork: Fork,
  tryTurn: (request: RerunRequest) => Effect.Effect<unknown, BackendError>,
  followUp: (tick: number) => Effect.Effect<void>
): Rerun => {
  const run = (onStart: () => void) =>
    Effect.gen(function*() {
      const wanted = rerunOf(plan, yield* ledger.read)
      if (wanted === undefined) return
      // If another call has come first, its attempt counts for both, even if it has failed by now.
      const startOf = (view: View) => {
        const start = rerunOf(plan, view)
        return start?.tick === wanted.tick && start.attempt === wanted.attempt ? start : undefined
      }
      let hasStarted = false
      const request = { startOf, onStart: () => (hasStarted = true, onStart()) }
      for (let tries = 1; tries <= triesMax; tries++) {
        yield* tryTurn(request)
        if (hasStarted) return yield* followUp(wanted.tick)
        if (startOf(yield* ledger.read) === undefined) return
        yield* Effect.sleep(cronRetryMillis)
      }
    })

  // The run belongs to the schedule, so that it outlives its caller, and ends at a shutdown.
  return Effect.suspend(() => {
    const answer = Deferred.makeUnsafe<boolean, BackendError>()
    fork(
      run(() => Deferred.doneUnsafe(answer, Exit.succeed(true))).pipe(
        Effect.catch((error) => Effect.asVoid(Deferred.fail(answer, error))),
        Effect.ensuring(Deferred.succeed(answer, false))
      )
    )
    return Deferred.await(answer)
  })
}
