import { DlockPromise } from "effect-dlock"

/** Every replica calls this from its scheduler, at each tick. The first one runs the job, and the others skip it. */
export const onTick = async (
  locks: DlockPromise.Instance,
  name: string,
  job: (signal: AbortSignal) => Promise<void>
) => {
  // A job that hangs would keep the key, and every later tick would be skipped. So it is told to stop after an hour,
  // and given up a minute later.
  const overdue = new AbortController()
  const timers = [setTimeout(() => overdue.abort(new Error("The job took too long")), 60 * 60_000)]
  const givenUp = new Promise((resolve) => timers.push(setTimeout(resolve, 61 * 60_000)))
  let isReported = false
  const run = ({ signal }: DlockPromise.LockContext) => {
    // Log at once, because the job may return early without an error, or be killed before it ends.
    signal.addEventListener("abort", () => {
      if (!(signal.reason instanceof DlockPromise.BackendError)) return // only `locks.close()` gives this reason
      isReported = true
      console.error(`A scheduled job was interrupted: ${name} failed to finish before the shutdown`)
    })
    return Promise.race([job(signal), givenUp])
  }
  try {
    await locks.singleton(name, run, { wait: 0, hold: "30 seconds", signal: overdue.signal })
  } catch (error) {
    const isSkipped = error instanceof DlockPromise.LockAcquisitionError && error.key === name
    if (!isSkipped && !isReported) console.error(`${name} failed`, error)
  } finally {
    timers.forEach(clearTimeout)
  }
}
