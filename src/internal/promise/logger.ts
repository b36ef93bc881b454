/** Sends the log lines of the library to a logger like `console` or pino. */
import * as Edition from "#edition"
import * as Layer from "effect/Layer"
import { inspect } from "node:util"
import type { Logger } from "../../DlockPromise.js"

/** Without a logger, the lines go to that of Effect, which prints to the console. */
export const layerOf = (logger: Logger | undefined): Layer.Layer<never> =>
  logger === undefined ? Layer.empty : Edition.layerLogger((line) => {
    try {
      write(logger, line)
    } catch {
      // A logger whose stream has ended must not fail the call that logs, and there is nowhere left to report it.
    }
  })

/** pino takes its fields first, and other loggers take them last. A single string is right for all of those. */
const write = (
  logger: Logger,
  { annotations, errors, level, messages: [message, ...details] }: Edition.LogLine
): void => {
  const [text, all] = [String(message), [...details, ...errors]]
  if ("bindings" in logger) logger[level]({ ...annotations, ...all.length > 0 && { err: all.at(-1) } }, text)
  else logger[level]([`effect-dlock: ${text}`, ...all.map((error) => inspect(error))].join("\n"))
}
