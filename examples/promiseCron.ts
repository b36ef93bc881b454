import { DlockPromise } from "effect-dlock"

/** Every replica calls this from its scheduler, at each tick. The first one runs the job, and the others skip it. */
export const onTick = async (locks: DlockPromise.Locks, name: string, job: (signal: AbortSignal) => Promise<void>) => {
  try {
    await locks.singleton(name, ({ signal }) => job(signal), { wait: 0, hold: "30 seconds" })
  } catch (error) {
    const isSkipped = error instanceof DlockPromise.LockAcquisitionError && error.key === name
    if (!isSkipped) console.error(`${name} failed`, error)
  }
}
