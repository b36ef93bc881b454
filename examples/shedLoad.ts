import type { DlockPromise } from "effect-dlock"

/** Respond to this error with 503. The job has not run. */
export class Overloaded extends Error {}

const calls = new Map<string, number>()

/** Like `withLock`, but rejects immediately if this process already has ten calls for the key. */
export const withLockOrShed = async <A>(
  locks: DlockPromise.Instance,
  key: string,
  job: (lock: DlockPromise.LockContext) => Promise<A>
) => {
  const before = calls.get(key) ?? 0
  if (before >= 10) throw new Overloaded("Too many calls for one key")
  calls.set(key, before + 1)
  try {
    return await locks.withLock(key, job, { wait: "5 seconds" })
  } finally {
    const left = (calls.get(key) ?? 1) - 1
    if (left === 0) calls.delete(key)
    else calls.set(key, left)
  }
}
