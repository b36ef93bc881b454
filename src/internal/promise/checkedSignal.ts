/**
 * Makes a job's signal read the clock whenever it is read (R23, monotonic clocks). No timer fires between steps that do
 * no asynchronous I/O, so their job would otherwise never hear that its lease has ended.
 */
import type { Run } from "./jobs.js"

const runs = new WeakMap<AbortSignal, Run>()

function aborted(this: AbortSignal): boolean {
  const isAborted = (): boolean => Reflect.get(Object.getPrototypeOf(this), "aborted", this)
  const run = runs.get(this)
  if (!isAborted()) run?.check?.()
  if (!isAborted()) return false
  if (run !== undefined) run.hasSeenAbort = true
  return true
}

function throwIfAborted(this: AbortSignal): void {
  if (this.aborted) throw this.reason
}

const members = {
  aborted: { get: aborted, configurable: true },
  throwIfAborted: { value: throwIfAborted, configurable: true, writable: true }
}

/** `check` aborts the signal if that is due. It is called only until the run has settled. */
export const checkOnRead = (signal: AbortSignal, run: Run, check: () => void): void => {
  run.check = check
  runs.set(Object.defineProperties(signal, members), run)
}
