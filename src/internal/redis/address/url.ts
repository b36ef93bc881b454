/**
 * Reads a URL. Its forms:
 *
 *     redis://user:password@host:6379/0                              one server
 *     unix://user:password@/path/redis.sock?db=0                     one server, on a Unix socket
 *     redis+sentinel://user:password@host:26379,host:26379/name/0    the primary of that name, found by sentinels
 *     redis+cluster://user:password@host:6379,host:6379              a cluster
 *
 * `rediss` means TLS, and `valkey` and `valkeys` are synonyms. ioredis never sees the URL, because it takes every value
 * of the query as a string, and connects to localhost or to a piece of the password if the URL is malformed.
 *
 * Invalid input throws a `TypeError`, which never quotes anything that could be part of a password.
 */
import { isIP } from "node:net"
import type { Ignored, Parts } from "./urlQuery.js"
import { integer, readQuery } from "./urlQuery.js"

export interface Url {
  /** The options of ioredis, and for a cluster `nodes`. */
  readonly parts: Parts
  readonly ignored: ReadonlyArray<Ignored>
  /** Whether the path has an end that means nothing, such as a name after a cluster. */
  readonly ignoresPath: boolean
}

/** A server of a cluster, or a sentinel. */
export interface HostAndPort {
  readonly host?: string | undefined
  readonly port?: number | undefined
}

export const refuse = (option: string, must: string): never => {
  throw new TypeError(`effect-dlock: option \`${option}\` must ${must}`)
}

export const refuseUrl = (why: string): never =>
  refuse("url", `be like redis://user:password@host:6379/0, or rediss:// for TLS. It ${why}`)

const encodeAdvice = "Percent-encode the special characters of its password"

export const isHost = (host: unknown): boolean =>
  typeof host === "string" && (/^[\p{L}\p{M}\p{N}_.-]+$/u.test(host) || isIP(host) !== 0)

export const isIntegerIn = (input: unknown, from: number, to: number): boolean =>
  typeof input === "number" && Number.isInteger(input) && input >= from && input <= to

export const isPort = (port: unknown): boolean => isIntegerIn(port, 1, 65_535)

const schemes = /^(?:unix|(?:redis|valkey)(s)?(?:\+(sentinel|cluster))?):\/\//

/** What follows the scheme: credentials up to the last `@` of the authority, hosts, path, query and fragment. */
const sections = /^(?:([^/?#]*)@)?([^/?#]*)([^?#]*)\??([^#]*)(.*)$/s

/** Multi-host URLs are not WHATWG URLs. They have no fragment, so a `#` in their passwords is literal. */
const withHashesEncoded = (rest: string): string =>
  rest.replace(/^[^/?]*@|[?&]sentinel(?:Username|Password)=[^&]*/g, (secret) => secret.replaceAll("#", "%23"))

const decoded = (text: string): string => {
  try {
    return decodeURIComponent(text)
  } catch {
    return refuseUrl("contains a `%` that must be written as `%25`")
  }
}

/** Leaves out what is empty, so that an option can supply it. */
const readCredentials = (credentials: string): Parts => {
  const [username = "", ...rest] = credentials.split(":")
  const password = rest.join(":")
  return {
    ...username !== "" && { username: decoded(username) },
    ...password !== "" && { password: decoded(password) }
  }
}

const readAddress = (address: string): HostAndPort => {
  const [, inBrackets, plain, port = ""] = /^(?:\[(.*)\]|([^:]*))(?::(\d*))?$/.exec(address) ?? []
  const host = inBrackets ?? plain
  if (host === "") refuseUrl("has an address without a host")
  if (!isHost(host)) refuseUrl(`has an invalid address. Check its host and its port. ${encodeAdvice}`)
  if (port === "") return { host }
  return isPort(Number(port)) ? { host, port: Number(port) } : refuseUrl("has a port that is not from 1 to 65535")
}

const readDatabase = (path: string): Parts =>
  /^\/?$/.test(path) ? {} : { db: integer(path.slice(1)) ?? refuseUrl(invalidDatabase) }

const invalidDatabase = "names a database that is not a number"

/** Returns the place, and the end of the path that says nothing about it. */
const readEndpoint = (kind: string, hosts: string, path: string): readonly [place: Parts, rest: string] => {
  if (kind === "unix") {
    return hosts === "" && path.length > 1
      ? [{ path: decoded(path) }, ""]
      : refuseUrl("has no absolute path, like unix:///run/redis.sock")
  }
  if (kind === "single") return [{ ...readAddress(hosts), ...readDatabase(path) }, ""]
  const members = hosts.split(",").map(readAddress)
  if (kind === "cluster") {
    const [database = ""] = /^\/\d+/.exec(path) ?? []
    return [{ nodes: members, ...readDatabase(database) }, path.slice(database.length)]
  }
  const [, name = "", database = "", rest = ""] = /^\/([^/]*)(\/[^/]*)?(.*)$/.exec(path) ?? []
  if (name === "") refuseUrl("does not name the primary, like redis+sentinel://host:26379/name")
  return [{ sentinels: members, name: decoded(name), ...readDatabase(database) }, rest]
}

/** Refuses an option without which the URL would lead to another place than its author means. */
const checkIgnored = ({ looksLikePassword, mayBeSecret, name }: Ignored, kind: string, place: Parts): void => {
  const namesPlace = (kind === "single" || kind === "unix") && (name === "db" || name === "port" && !("port" in place))
  if (looksLikePassword || namesPlace && mayBeSecret) refuseUrl(`has an invalid option in its query. ${encodeAdvice}`)
  if (namesPlace) refuseUrl(name === "db" ? invalidDatabase : "has a port that is not a number")
}

/** An option that is valid, but contradicts a part of the URL that takes precedence. */
const overruled = (name: string): Ignored => ({ name, mayBeSecret: false, asksForTls: false, looksLikePassword: false })

export const readUrl = (given: unknown): Url => {
  if (typeof given !== "string") return refuseUrl("is not a string")
  // As in a browser. A secret that was read from a file often ends with a line break.
  const url = given.trim().replace(/[\t\n\r]/g, "")
  if (url === "") refuseUrl("is empty")
  const [scheme, secure, kind = scheme === "unix://" ? "unix" : "single"] = schemes.exec(url) ??
    refuseUrl("does not begin with redis://, rediss://, valkey://, valkeys:// or unix://")
  const afterScheme = url.slice(scheme.length)
  const [, credentials, hosts = "", path = "", query = "", fragment = ""] =
    sections.exec(kind === "sentinel" || kind === "cluster" ? withHashesEncoded(afterScheme) : afterScheme) ?? []
  // A `/` or `#` in a password ends the authority early, and a piece of the password would pass for the host.
  if (fragment.includes("@") || path.includes("@") && !url.startsWith("unix:///")) {
    refuseUrl(`has an \`@\` after its host. ${encodeAdvice}`)
  }
  const [place, rest] = readEndpoint(kind, hosts, path)
  // A plus in a password of sentinels is a plus, as it is in the password before the host.
  const { ignored, parts: inQuery } = readQuery(kind === "sentinel" ? query.replaceAll("+", "%2B") : query)
  for (const option of ignored) checkIgnored(option, kind, place)
  const { database, servername, ssl, ...options } = inQuery
  const db = place["db"] ?? options["db"] ?? database
  // Whatever asks for TLS wins. As for ioredis, a value of `tls` that is not understood turns it on.
  const tls = options["tls"] || ssl || secure !== undefined || ignored.some(({ name }) => name === "tls")
  const contradicted = [
    ...["db", "database"].filter((name) => name in inQuery && inQuery[name] !== db),
    ...["tls", "ssl"].filter((name) => tls && inQuery[name] === false),
    ...servername !== undefined && !tls ? ["servername"] : []
  ]
  return {
    parts: {
      ...options,
      ...readCredentials(credentials ?? ""),
      ...place,
      ...db !== undefined && { db },
      ...tls
        ? {
          tls: servername === undefined ? tls : { ...Object(options["tls"]), servername },
          sentinelTLS: kind === "sentinel"
        }
        : {}
    },
    ignored: [...ignored, ...contradicted.map(overruled)],
    ignoresPath: !/^\/?$/.test(rest)
  }
}
