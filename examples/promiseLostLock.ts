import { DlockPromise } from "effect-dlock"

/** Also looks inside a `SuppressedError`, in which `await using` wraps two errors. */
export const isLockLost = (error: unknown): boolean =>
  error instanceof SuppressedError
    ? isLockLost(error.error) || isLockLost(error.suppressed)
    : error instanceof DlockPromise.LockLostError
