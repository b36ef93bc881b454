/** Sends the log lines of the library to a logger like `console` or pino. */
import * as Edition from "#edition"
import type * as Layer from "effect/Layer"
import { inspect } from "node:util"
import type { InstanceOptions } from "../../DlockPromise.js"

type Logger = NonNullable<InstanceOptions["logger"]>

const levels = ["info", "warn", "error"] as const

/** Nest has `log` instead of `info`. It is only the fallback, because winston's `log` takes a level first. */
const methodOf = (logger: unknown, level: Edition.LogLine["level"]): unknown =>
  Object(logger)[level] ?? (level === "info" ? Object(logger).log : undefined)

export const isLogger = (input: unknown): boolean =>
  levels.every((level) => typeof methodOf(input, level) === "function")

/** Without a logger, the lines go to standard error, because the standard output of a script is often its result. */
export const layerOf = (logger: Logger | undefined): Layer.Layer<never> =>
  logger === undefined ? Edition.layerStandardError : Edition.layerLogger(async (line) => {
    try {
      const method = methodOf(logger, line.level)
      if (typeof method === "function") await method.apply(logger, argumentsFor(logger, line))
    } catch {
      // A logger that throws or rejects must not fail a call or end the process, and there is nowhere to report it.
    }
  })

/** pino takes its fields first. Other loggers disagree about a second argument, so they get a single string. */
const argumentsFor = (
  logger: Logger,
  { annotations, errors, messages: [message, ...details] }: Edition.LogLine
): ReadonlyArray<unknown> => {
  const [text, all] = [String(message), [...details, ...errors]]
  return "bindings" in logger
    ? [{ ...annotations, ...all.length > 0 && { err: all.at(-1) } }, text]
    : [[`effect-dlock: ${text}`, ...all.map((error) => inspect(error))].join("\n")]
}
