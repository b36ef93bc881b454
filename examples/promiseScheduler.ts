import { DlockPromise } from "effect-dlock"

/** The first process runs the job, and the others skip it. The job's signal is aborted after an hour. */
export const onTick = (locks: DlockPromise.Instance, key: string, job: (lock: DlockPromise.LockContext) => unknown) =>
  locks.singleton(key, job, { wait: 0, hold: "30 seconds", signal: AbortSignal.timeout(3_600_000) }).catch((error) => {
    const isSkipped = error instanceof DlockPromise.LockAcquisitionError && error.key === key
    if (!isSkipped) console.error(`${key} failed`, error)
  })
