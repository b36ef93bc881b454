import { DlockPromise } from "effect-dlock"

/** Also looks inside a `SuppressedError`, by its fields, because older versions of Node do not have that class. */
export const isLockLost = (error: unknown): boolean =>
  error instanceof Error && "error" in error && "suppressed" in error
    ? isLockLost(error.error) || isLockLost(error.suppressed)
    : error instanceof DlockPromise.LockLostError
