/** Says where a command has looked, because a wrong server, database or prefix looks like an idle system. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import type { Destination } from "../../src/internal/redis/address/address.js"
import { destinationOf } from "../../src/internal/redis/address/address.js"
import { escaped, listed } from "../../src/internal/util/listed.js"
import { dlock } from "./settings.js"

const addressOf = ({ host = "localhost", port = 6379 }: Pick<Destination["options"], "host" | "port">): string =>
  host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`

const databaseOf = ({ nodes, options }: Destination): string => {
  const { db = 0, name, path, sentinels } = options
  if (nodes !== undefined) return `the cluster at ${listed(nodes, addressOf)}`
  return sentinels
    ? `database ${db} of the primary "${name}" (sentinels at ${listed(sentinels, addressOf)})`
    : `database ${db} at ${path ?? addressOf(options)}`
}

/** The URL must be valid. The result has only parsed parts of it, and never its credentials. */
export const describePlace = (url: string, prefix: string): string => {
  const destination = destinationOf(url, {})
  const { keyPrefix } = destination.options
  const ofClient = keyPrefix ? ` and the keyPrefix "${keyPrefix}"` : ""
  return escaped(`in ${databaseOf(destination)} under the prefix "${prefix}"${ofClient}`)
}

/** The shortest name that tells servers apart, for where there is little room. */
export const serverOf = (url: string): string => {
  const { nodes, options } = destinationOf(url, {})
  return escaped(options.path ?? addressOf(nodes?.[0] ?? options.sentinels?.[0] ?? options))
}

/** A phrase such as `in database 0 at 127.0.0.1:6379 under the prefix "dlock"`. */
export const whereLooked = Effect.map(dlock, ({ prefix, url }) => describePlace(Redacted.value(url), prefix))

/** Follows an answer that has found nothing. It goes to stderr, because scripts read the answer. */
export const printWhereLooked = Effect.flatMap(whereLooked, (place) => Console.error(`dlock: Looked ${place}.`))
