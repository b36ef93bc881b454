/** Connects a call to the work around it, so that it does not go on when that work has lost its lock (R84, nested calls). */
import { LockLostError } from "../../DlockError.js"
import { isToldToStop } from "../lease/leaseMachine.js"
import { onAbort } from "./abortListeners.js"
import type { PromiseCall } from "./call.js"
import type { Run, StartJob } from "./jobs.js"

type Stop = (reason: unknown) => void

/**
 * Calls back when a job around the call loses its lock, and returns a function that removes the callback. At a shutdown
 * or the caller's own timeout, a lock stays until its job has ended, so the calls inside it may finish.
 */
export const onOuterLoss = ({ inside, signal }: PromiseCall, stop: Stop): (() => void) | undefined => {
  if (inside.length === 0 && signal === undefined) return undefined
  // A job that must finish needs the calls inside it too.
  const shield = inside.findLastIndex(({ mustFinish }) => mustFinish)
  const removals = inside.slice(Math.max(0, shield)).flatMap((run) => [onLossOf(run, stop), onMaxRunOf(run, stop)])
  // Code under a handle has no async context, so only the handle's signal shows that a call is made there.
  if (signal) removals.push(onAbort(signal, () => isLoss(signal.reason) && stop(signal.reason)))
  return () => removals.forEach((remove) => remove?.())
}

/** `handOver` aborts the signal of its handle too. */
const isLoss = (reason: unknown): boolean => reason instanceof LockLostError && reason.reason !== "Released"

/**
 * A call that begins after the loss is left alone. It may be a refund, a retry, or an unrelated call that has inherited
 * the async context from a socket or a queue.
 */
const onLossOf = (run: Run, stop: Stop): (() => void) | undefined => {
  if (run.bound === undefined || isToldToStop(run.bound.lease.state)) return undefined
  const { env: { engine }, lease } = run.bound
  return engine.watch(lease, () => run.hasSettled || stop(engine.lossOf(lease)))
}

/** After `maxRun`, the key of a cron job or a leader is released although the job may still run. */
const onMaxRunOf = ({ maxRunSignal: signal }: Run, stop: Stop): (() => void) | undefined =>
  signal && onAbort(signal, () => signal.reason.name === "TimeoutError" && stop(signal.reason))

/** For `abortJob: true`, and for the `maxRun` of a round. */
export const abortedBy = <A>(signal: AbortSignal, start: StartJob<A>): StartJob<A> => (job) => {
  const abort = () => job.abort(signal.reason)
  if (signal.aborted) abort()
  const remove = onAbort(signal, abort)
  const settled = start(job)
  void settled.then(remove)
  return settled
}
