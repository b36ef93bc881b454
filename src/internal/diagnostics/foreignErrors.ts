/**
 * What logs and spans show of an error that this library has not created. Such an error can hold anything: an HTTP
 * client's has the headers and the body of its request. The program may never see it, and so cannot redact it.
 */
import * as Edition from "#edition"
import type * as Cause from "effect/Cause"
import { inQuotes } from "../util/listed.js"
import { isDlockError } from "./ownErrors.js"

/**
 * An exception of a promise job. Effect 3 would replace a bare error by a proxy, and a job can throw our own errors
 * too.
 */
export class Thrown {
  constructor(readonly error: unknown) {}
}

/** The message of anything that was thrown. Some objects cannot be converted to text. */
export const messageOf = (thrown: unknown): string => {
  if (thrown instanceof Error) return thrown.message
  try {
    return String(thrown)
  } catch {
    return "an unprintable object"
  }
}

/** Reads a property of anything. A getter or a proxy can throw. */
export const read = (error: object, name: PropertyKey): unknown => {
  try {
    return Reflect.get(error, name)
  } catch {
    return undefined
  }
}

export const readText = (error: object, name: string): string | undefined => {
  const value = read(error, name)
  return typeof value === "string" ? value : undefined
}

export const codeOf = (error: object): { readonly code?: unknown } => {
  const code = read(error, "code")
  return typeof code === "string" || Number.isFinite(code) ? { code } : {}
}

export const nameOf = (error: object): string => readText(error, "name") ?? readText(error, "_tag") ?? "Error"

const framePattern = /^ {4}at .*(?::\d+|<anonymous>|\(native|\(index \d+)\)?$/

/**
 * The frames of an error, each after a line break. The rest of its `stack` is the message that it was created with,
 * which the program may have scrubbed since.
 */
export const framesOf = (error: object): string => {
  const linesOf = (name: string) => readText(error, name)?.split("\n") ?? []
  const message = new Set(linesOf("message"))
  return ["", ...linesOf("stack").filter((line) => framePattern.test(line) && !message.has(line))].join("\n")
}

const headlineLengthMax = 500

/** The tag or name of a failure, and its message. */
export const headlineOf = (error: unknown): string => {
  const quote = (text: string) => inQuotes(text.slice(0, headlineLengthMax))
  if (typeof error !== "object" || error === null) return quote(messageOf(error))
  const name = readText(error, "_tag") ?? readText(error, "name") ?? "an object"
  const message = readText(error, "message")
  return message ? `${name} ${quote(message)}` : name
}

/** The name, message, code and stack of an error, and the same of its causes. */
const summaryOf = (error: object, cause: unknown): Error => {
  const name = nameOf(error)
  const message = readText(error, "message") ?? ""
  const stack = readText(error, "stack") ?? `${name}: ${message}`
  const code = codeOf(error)
  const hidden = (value: unknown) => ({ value, writable: true, configurable: true })
  return Object.defineProperties(Object.assign(new Error(message, cause === undefined ? {} : { cause }), code), {
    name: hidden(name),
    stack: hidden(stack),
    toJSON: hidden(() => ({ name, message, ...code, stack, cause }))
  })
}

/** Also ends a cycle of causes. */
export const causesMax = 8

/** Returns what may be shown of anything that was thrown. */
export const redact = (thrown: unknown, causes = causesMax): unknown => {
  if (thrown instanceof Thrown) return redact(thrown.error, causes)
  if (isDlockError(thrown) || typeof thrown !== "object" || thrown === null) return thrown
  return summaryOf(thrown, causes === 0 ? undefined : redact(read(thrown, "cause"), causes - 1))
}

export const redactCause = (cause: Cause.Cause<unknown>): Cause.Cause<unknown> =>
  Edition.mapErrors(cause, (error) => redact(error))
