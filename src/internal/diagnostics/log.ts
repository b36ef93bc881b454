/** Every log line of the library has the annotation `package`, by which users can filter it. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { inQuotes, listed } from "../util/listed.js"
import { redact, redactCause } from "./foreignErrors.js"

/** A logger that throws costs the line, but must not end the call or the background loop that logs it. */
export const ownLine = (line: Effect.Effect<void>): Effect.Effect<void> =>
  Effect.catchDefect(Effect.annotateLogs(line, { package: "effect-dlock" }), () => Effect.void)

/** `error` is a `Cause`, or anything that was thrown. It is redacted. */
const logWith = (log: typeof Effect.logWarning) => (message: string, error?: unknown): Effect.Effect<void> =>
  ownLine(
    error === undefined ? log(message) : log(message, Cause.isCause(error) ? redactCause(error) : redact(error))
  )

export const logWarning = logWith(Effect.logWarning)

export const logError = logWith(Effect.logError)

/** Keys for a log line, with their line breaks escaped. */
export const quoted = (keys: ReadonlyArray<string>): string => listed(keys, inQuotes)

/** Names of options for a log line. */
export const inBackticks = (names: ReadonlyArray<string>): string => names.map((name) => `\`${name}\``).join(", ")
