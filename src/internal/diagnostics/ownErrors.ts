/** Recognizes the errors of this library. Programs take every export of DlockError.ts for a class, so this is not there. */
import {
  BackendError,
  FanoutError,
  InvalidKeyError,
  LockAcquisitionError,
  LockLostError,
  MultiLockError
} from "../../DlockError.js"

export const classes = [
  LockAcquisitionError,
  MultiLockError,
  LockLostError,
  BackendError,
  FanoutError,
  InvalidKeyError
] as const

export const isDlockError = (value: unknown): value is InstanceType<typeof classes[number]> =>
  classes.some((type) => value instanceof type)
