/**
 * Errors that this library has not created, and what its logs and spans show of them. Such an error can hold anything:
 * that of an HTTP client has the headers and the body of its request. The program may never see it, and so cannot
 * redact it.
 */
import * as Edition from "#edition"
import type * as Cause from "effect/Cause"
import {
  BackendError,
  FanoutError,
  InvalidKeyError,
  LockAcquisitionError,
  LockLostError,
  MultiLockError
} from "../DlockError.js"

/**
 * An exception of a promise job. Effect 3 would replace a bare error by a proxy, and a job can throw our own errors
 * too.
 */
export class Thrown {
  constructor(readonly error: unknown) {}
}

export const isDlockError = (error: unknown): error is Error =>
  error instanceof LockAcquisitionError || error instanceof MultiLockError || error instanceof LockLostError ||
  error instanceof BackendError || error instanceof InvalidKeyError || error instanceof FanoutError

/** Reads a property of anything. A getter or a proxy can throw. */
const read = (error: object, name: string): unknown => {
  try {
    return Reflect.get(error, name)
  } catch {
    return undefined
  }
}

const readText = (error: object, name: string): string | undefined => {
  const value = read(error, name)
  return typeof value === "string" ? value : undefined
}

/** The name, message, code and stack of an error, and the same of its causes. */
const summaryOf = (error: object, cause: unknown): Error => {
  const name = readText(error, "name") ?? readText(error, "_tag") ?? "Error"
  const message = readText(error, "message") ?? ""
  const stack = readText(error, "stack") ?? `${name}: ${message}`
  const given = read(error, "code")
  const code = typeof given === "string" || typeof given === "number" ? { code: given } : {}
  const hidden = (value: unknown) => ({ value, writable: true, configurable: true })
  return Object.defineProperties(Object.assign(new Error(message, cause === undefined ? {} : { cause }), code), {
    name: hidden(name),
    stack: hidden(stack),
    toJSON: hidden(() => ({ name, message, ...code, stack, cause }))
  })
}

/** Also ends a cycle of causes. */
const causesMax = 8

/** Returns what may be shown of anything that was thrown. */
export const redact = (thrown: unknown, causes = causesMax): unknown => {
  if (thrown instanceof Thrown) return redact(thrown.error, causes)
  if (isDlockError(thrown) || typeof thrown !== "object" || thrown === null) return thrown
  return summaryOf(thrown, causes === 0 ? undefined : redact(read(thrown, "cause"), causes - 1))
}

export const redactCause = (cause: Cause.Cause<unknown>): Cause.Cause<unknown> =>
  Edition.mapErrors(cause, (error) => redact(error))
