/** `leader`: `Singleton.layer` for promises. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import type { Instance } from "../../DlockPromise.js"
import * as Reentrancy from "../api/reentrancy.js"
import { runDaemon } from "../api/singleton/daemon.js"
import { planOf } from "../api/singleton/plan.js"
import type { Work } from "../api/singleton/rounds.js"
import { withDlock } from "../api/tag.js"
import type { Thrown } from "../diagnostics/foreignErrors.js"
import * as Key from "../port/key.js"
import { startInBackground } from "./background.js"
import type { PromiseCall } from "./call.js"
import type { Calls } from "./calls.js"
import { checkOnRead } from "./checkedSignal.js"
import type { StartJob } from "./jobs.js"
import { awaitJob, bindJob, isAbort, Run } from "./jobs.js"
import { abortedBy } from "./nestedJobs.js"
import { abortIfDue, abortReason, logHiddenException, stoppingAtFailure } from "./underLock.js"

export const makeLeader = (calls: Calls, logging: Layer.Layer<never>): Instance["leader"] => (key, job, options) => {
  const plan = planOf("leader", Result.getOrThrow(Key.validate(key)), options)
  const runJob = bindJob("leader", job)
  const runs = new WeakSet<Run>()

  const workOf = (call: PromiseCall): Work<never> => (lock, limit) => {
    // The interruption of a cancelled call can still be on its way.
    if (call.cancelled) return Effect.never
    const run = new Run(calls, Reentrancy.enclosureOfLock(lock))
    runs.add(run)
    run.maxRunSignal = limit?.signal
    // `close` then cancels the calls that this run still waits for.
    if (limit) limit.onAbandon = () => run.settle()
    const controller = new AbortController()
    const { signal } = controller
    const start: StartJob<unknown> = stoppingAtFailure(() => {
      checkOnRead(signal, run, () => abortIfDue(controller, call, run))
      return runJob({ signal, fencingToken: lock.fencingToken }, [], run)
    })
    const reason = abortReason(call, lock)
    // A job that has seen its signal can end before that interruption arrives, but has not failed.
    const hasObeyed = ({ error }: Thrown) => Boolean(call.cancelled ?? limit?.signal.aborted) && isAbort(error, signal)
    // An interrupted fiber drops the exception at any handler that it skips.
    const ended = Effect.uninterruptibleMask((restore) =>
      restore(awaitJob(limit ? abortedBy(limit.signal, start) : start, reason, controller)).pipe(
        Effect.catchIf(hasObeyed, () => restore(Effect.never))
      )
    )
    if (limit) return ended
    // The term outlasts the job, so whatever the job has started must still hear of its end.
    return Effect.onInterrupt(
      Effect.andThen(logHiddenException(call, ended), Effect.never),
      () => Effect.map(reason, (why) => controller.abort(why))
    )
  }

  return {
    stop: startInBackground(calls, logging, {
      operation: "leader",
      key,
      effectOf: (call) => withDlock("leader", undefined, (dlock) => runDaemon(dlock, plan, workOf(call))),
      owns: (run) => runs.has(run)
    })
  }
}
