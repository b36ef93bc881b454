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
class Summary extends Error {
  declare readonly code?: string | number

  constructor(error: object, cause: unknown) {
    super(readText(error, "message") ?? "", cause === undefined ? {} : { cause })
    const name = readText(error, "name") ?? readText(error, "_tag") ?? "Error"
    Object.defineProperty(this, "name", { value: name, writable: true, configurable: true })
    this.stack = readText(error, "stack") ?? `${name}: ${this.message}`
    const code = read(error, "code")
    if (typeof code === "string" || typeof code === "number") this.code = code
  }

  toJSON(): unknown {
    const { cause, code, message, name, stack } = this
    return { name, message, code, stack, cause }
  }
}

/** Also ends a cycle of causes. */
const causesMax = 8

/** Returns what may be shown of anything that was thrown. */
export const redact = (thrown: unknown, causes = causesMax): unknown => {
  if (thrown instanceof Thrown) return redact(thrown.error, causes)
  if (isDlockError(thrown) || typeof thrown !== "object" || thrown === null) return thrown
  return new Summary(thrown, causes === 0 ? undefined : redact(read(thrown, "cause"), causes - 1))
}

export const redactCause = (cause: Cause.Cause<unknown>): Cause.Cause<unknown> =>
  Edition.mapErrors(cause, (error) => redact(error))
