/** Connects to the URL, and prints the warnings about it. */
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import type * as Redacted from "effect/Redacted"
import * as References from "effect/References"
import type { BackendError } from "../../src/DlockError.js"
import { escaped } from "../../src/internal/util/listed.js"
import * as RedisLayer from "../../src/RedisLayer.js"
import { formatError } from "./errors.js"

const subject = "effect-dlock: option `url`"

export const warn = (text: string): void =>
  void process.stderr.write(`dlock: warning: ${escaped(formatError(text))}.\n`)

/** Drops all other log lines, because problems with the connection are reported once, at the end. */
const urlLogger = Layer.merge(
  Layer.succeed(References.MinimumLogLevel, "Warn"),
  Logger.layer([Logger.make(({ message }) => {
    if (String(message).startsWith(subject)) warn(String(message))
  })])
)

export const redisAt = (url: Redacted.Redacted<string>): Layer.Layer<RedisLayer.Redis, BackendError> =>
  Layer.provide(RedisLayer.layer({ url }), urlLogger)
