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
import { awaitJob, bindJob, isAbort } from "./jobs.js"
import { reasonToStop, Run } from "./run.js"
import { logHiddenException } from "./underLock.js"

export const makeLeader = (calls: Calls, logging: Layer.Layer<never>): Instance["leader"] => (key, job, options) => {
  const plan = planOf("leader", Result.getOrThrow(Key.validate(key)), options)
  const runJob = bindJob("leader", job)
  const runs = new WeakSet<Run>()

  const workOf = (call: PromiseCall): Work<never> => (lock, runner) => {
    // The interruption of a cancelled call can still be on its way.
    if (call.cancelled) return Effect.never
    const run = new Run(calls, "leader", Reentrancy.enclosureOfLock(lock), call)
    runs.add(run)
    if (runner) runner.promiseJob = run
    const [{ signal }, reason] = [run, reasonToStop(call, lock)]
    // A job that has seen its signal can end before that interruption arrives, but has not failed.
    const hasObeyed = ({ error }: Thrown) => Boolean(call.cancelled ?? runner?.hasTimedOut) && isAbort(error, signal)
    // An interrupted fiber drops the exception at any handler that it skips.
    const ended = Effect.uninterruptibleMask((restore) =>
      restore(awaitJob(run, () => runJob({ signal, fencingToken: lock.fencingToken }, run), reason)).pipe(
        Effect.catchIf(hasObeyed, () => restore(Effect.never))
      )
    )
    if (runner) return ended
    // The term outlasts the job, so whatever the job has started must still hear of its end.
    return Effect.onInterrupt(
      Effect.andThen(logHiddenException(call, ended), Effect.never),
      () => Effect.map(reason, (why) => run.stop(why))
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
