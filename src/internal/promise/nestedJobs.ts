/** Connects a job to the work around it: passes an abort on, and tells the log about a job that does not hear it. */
import type * as Lock from "../../Lock.js"
import { noteNestedJob } from "../api/overrun.js"
import type { Enclosure } from "../api/reentrancy.js"
import { enclosureOfLock } from "../api/reentrancy.js"
import { onAbort } from "./abortListeners.js"
import type { PromiseCall } from "./call.js"
import type { StartJob } from "./jobs.js"

/** Code under a handle has no async context, so only the handle's signal shows that a call is made there. */
const handles = new WeakMap<AbortSignal, Enclosure>()

export const noteHandle = (lock: Lock.Lease, signal: AbortSignal): void =>
  void handles.set(signal, enclosureOfLock(lock))

/** Returns a start that connects the job of this call until it has settled. */
export const nested = <A>({ inside, signal }: PromiseCall, abortJob: boolean, start: StartJob<A>): StartJob<A> => {
  if (inside.length === 0 && signal === undefined) return start
  return (job) => {
    const around = [...inside, signal && handles.get(signal)].flatMap((outer) => outer?.bound?.lease ?? [])
    const undo = around.map((lease) => noteNestedJob(lease, job.signal))
    if (abortJob && signal !== undefined) {
      // Not `AbortSignal.any`, which leaks on Node 20 and 22 if the outer signal lives long.
      const abort = () => job.abort(signal.reason)
      if (signal.aborted) abort()
      else undo.push(onAbort(signal, abort))
    }
    const settled = start(job)
    void settled.then(() => undo.forEach((one) => one()))
    return settled
  }
}
