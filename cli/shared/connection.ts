/** Connects to the URL, and prints the warnings about it. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Redacted from "effect/Redacted"
import * as References from "effect/References"
import type { BackendError } from "../../src/DlockError.js"
import * as RedisLayer from "../../src/RedisLayer.js"
import { formatError } from "./errors.js"
import { printable } from "./view.js"

const subject = "effect-dlock: option `url`"

export const warn = (text: string): void =>
  void process.stderr.write(`dlock: warning: ${printable(formatError(text))}.\n`)

/** Drops all other log lines, because problems with the connection are reported once, at the end. */
const urlLogger = Layer.merge(
  Layer.succeed(References.MinimumLogLevel, "Warn"),
  Logger.layer([Logger.make(({ message }) => {
    if (String(message).startsWith(subject)) warn(String(message))
  })])
)

const otherKeys = (name: string, remedy: string): string =>
  `${subject} has \`${name}\` in its query, which builds that report version 4.0.0 or 3.0.0 ignore. ` +
  `They use other keys, so they can hold the same lock as this process. ${remedy}`

/** In 4.1 only `dlock` took the URL of sentinels or of a cluster, and it read no option about keys from its query. */
const warnOfOtherKeys = (url: string, { db, keyPrefix }: Pick<RedisLayer.Options, "db" | "keyPrefix">): void => {
  const [, scheme, path = "", query] = /^redis(s?\+\w+):\/\/[^/?]*([^?]*)\?(.*)$/s.exec(url.trim()) ?? []
  if (scheme === undefined) return
  if (db && !/^\/[^/]*\/\d/.test(path)) {
    const name = new URLSearchParams(query).get("db") ? "db" : "database"
    warn(
      otherKeys(name, `Write the database in the path instead: /name/${db} for the one in use, or /name/0 for theirs`)
    )
  }
  if (keyPrefix) {
    // `--prefix` cannot replace it, because that escapes colons.
    warn(otherKeys("keyPrefix", `To keep it, begin the URL with valkey${scheme}://, which they refuse. Or remove it`))
  }
}

export const redisAt = (url: Redacted.Redacted<string>): Layer.Layer<RedisLayer.Redis, BackendError> =>
  Layer.effectDiscard(
    Effect.map(RedisLayer.Redis, ({ client }) => warnOfOtherKeys(Redacted.value(url), client.options))
  ).pipe(Layer.provideMerge(Layer.provide(RedisLayer.layer({ url }), urlLogger)))
