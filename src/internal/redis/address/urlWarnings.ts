/** What to tell the user about a URL that works, but perhaps not as its author expects. */
import type { ClientOptions } from "../driver/clients.js"
import type { Url } from "./url.js"

/** `dlock` prints the log lines that begin with these words. */
const subject = "effect-dlock: option `url`"

/** One warning for everything that was ignored. It quotes no value, and no name that could be part of a password. */
const aboutIgnored = ({ ignored, ignoresPath }: Url, { tls }: ClientOptions): ReadonlyArray<string> => {
  const names = ignored.filter(({ mayBeSecret }) => !mayBeSecret).map(({ name }) => `\`${name}\``)
  const all = [
    ...new Set(names),
    ...names.length < ignored.length ? ["an option whose name could be part of a password"] : [],
    ...ignoresPath ? ["the end of the path"] : []
  ]
  if (all.length === 0) return []
  const aboutTls = names.some((name) => /ssl|tls/i.test(name)) ? `. TLS is ${tls ? "on" : "off"}` : ""
  return [`${subject} has unknown, invalid or overruled parts, which were ignored: ${all.join(", ")}${aboutTls}`]
}

/** Names the releases before 4.2.0 by the version that they report, because that is what a user can look up. */
export const earlyBuilds = "builds that report version 4.0.0 or 3.0.0"

/**
 * Processes that read one URL as different databases share no locks. To `earlyBuilds`, which accept only `redis` and
 * `rediss`, `database` means nothing and an empty `db` means 0.
 */
const aboutDatabase = (url: Url, own: ClientOptions, { db = 0 }: ClientOptions): ReadonlyArray<string> => {
  const query = new URLSearchParams(url.query)
  const former = Number(url.databaseInPath ?? query.getAll("db").at(-1) ?? own.db ?? 0)
  return !/^rediss?$/.test(url.scheme) || former === db ? [] : [
    `${subject} has \`${query.get("database") ? "database" : "db"}\` in its query, which ${earlyBuilds} read ` +
    "differently. Their processes use another database, so they can hold the same lock as this one. Write the " +
    `database as the path instead: /${db} for the one in use, or /${former} for theirs. Later builds use /${db}`
  ]
}

/**
 * The URL of a cluster overrules the option `db`. Using the number would move the keys away from running processes. A
 * number in the URL itself is among its ignored parts.
 */
const aboutClusterDatabase = ({ parts }: Url, { db }: ClientOptions): ReadonlyArray<string> =>
  !("nodes" in parts) || !db ? [] : [
    `${subject} names a cluster, so the option \`db\` was ignored and the locks are in database 0. A client that ` +
    "uses another database does not share them. Remove `db`, and use `prefix` to keep applications apart"
  ]

/** `own` are the options beside the URL, and `options` those in effect. */
export const warningsOf = (url: Url, own: ClientOptions, options: ClientOptions): ReadonlyArray<string> => [
  ...aboutIgnored(url, options),
  ...aboutDatabase(url, own, options),
  ...aboutClusterDatabase(url, own)
]
