/**
 * Turns a URL and options into the destination to connect to. The forms of a URL:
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
import type { ConnectionOptions } from "node:tls"
import type { ClientOptions } from "./clients.js"
import type { Address } from "./driver.js"

/** The options of ioredis, and for a cluster its seed nodes. */
export interface Destination {
  readonly options: ClientOptions
  readonly nodes?: ReadonlyArray<Address> | undefined
}

/** A server of a cluster, or a sentinel. */
interface HostAndPort {
  readonly host?: string | undefined
  readonly port?: number | undefined
}

const refuse = (option: string, must: string): never => {
  throw new TypeError(`effect-dlock: option \`${option}\` must ${must}`)
}

const refuseUrl = (why: string): never =>
  refuse("url", `be like redis://user:password@host:6379/0, or rediss:// for TLS. It ${why}`)

const encodeAdvice = "Percent-encode the special characters of its password"

const isHost = (host: unknown): boolean =>
  typeof host === "string" && (/^[\p{L}\p{M}\p{N}_.-]+$/u.test(host) || isIP(host) !== 0)

/** Whether a text that errors and logs would show looks like a URL, or like credentials before a host. */
export const mayHoldPassword = (text: unknown): boolean => /:\/\/|:.*@|password=/is.test(String(text))

// --------------------------------------------------------------------------------------------------------------- query

interface Conversion {
  readonly expected: string
  /** Returns `undefined` for an invalid text. */
  readonly read: (text: string) => unknown
}

const text: Conversion = { expected: "a text", read: (text) => text }

/** A timer cannot count further than 2 ** 31 - 1. */
const integer: Conversion = {
  expected: "an integer from 0 to 2147483647",
  read: (text) => /^\d+$/.test(text) && Number(text) < 2 ** 31 ? Number(text) : undefined
}

const flag: Conversion = {
  expected: "true or false",
  read: (text) => /^(true|1|yes|on)$/i.test(text) ? true : /^(false|0|no|off)$/i.test(text) ? false : undefined
}

const oneOf = (values: Readonly<Record<string, unknown>>): Conversion => ({
  expected: `one of ${Object.keys(values).join(", ")}`,
  read: (text) => Object.hasOwn(values, text) ? values[text] : undefined
})

const each = (names: string, conversion: Conversion) => names.split(/\s+/).map((name) => [name, conversion] as const)

/** The options of ioredis that a text can express. */
const conversions = new Map<string, Conversion>([
  ...each(
    `host path username password name role sentinelUsername sentinelPassword keyPrefix connectionName clientInfoTag
    maintNotifications maintEndpointType`,
    text
  ),
  ...each(
    `port db database connectTimeout disconnectTimeout socketTimeout commandTimeout blockingTimeout blockingTimeoutGrace
    keepAlive maxLoadingRetryTime sentinelCommandTimeout sentinelMaxConnections maintRelaxedCommandTimeout
    maintRelaxedSocketTimeout`,
    integer
  ),
  ...each(
    `ssl noDelay lazyConnect enableReadyCheck enableOfflineQueue enableAutoPipelining autoResubscribe readOnly
    autoResendUnfulfilledCommands stringNumbers disableClientInfo showFriendlyErrorStack enableTLSForSentinelMode
    updateSentinels failoverDetector`,
    flag
  ),
  ["family", oneOf({ 0: 0, 4: 4, 6: 6, IPv4: 4, IPv6: 6 })],
  ["protocol", oneOf({ 2: 2, 3: 3 })],
  ["maxRetriesPerRequest", { ...integer, read: (text) => text === "null" ? null : integer.read(text) }],
  // ioredis has named sets of TLS options.
  ["tls", { ...flag, read: (text) => /^RedisCloud(Fixed|Flexible)$/.test(text) ? { profile: text } : flag.read(text) }]
])

/** The names that other clients use, and those of ioredis. */
const synonyms = [["database", "db"], ["ssl", "tls"]] as const

type Parts = Record<string, unknown>

const readQuery = (query: string): Parts => {
  const parts: Parts = {}
  // With an `@`, the whole query may be the end of a password. After a password, the next name may be its end.
  let mayBeSecret = query.includes("@")
  for (const [name, given] of new URLSearchParams(query)) {
    const conversion = conversions.get(name) ?? refuseUrl(
      mayBeSecret || !/^[\w.-]+$/.test(name)
        ? `has an unknown option in its query. ${encodeAdvice}`
        : `has the unknown option \`${name}\` in its query. Remove it`
    )
    mayBeSecret ||= /password/i.test(name)
    if (given === "" && conversion !== text) continue
    parts[name] = conversion.read(given)
    if (parts[name] !== undefined) continue
    refuseUrl(
      mayBeSecret
        ? `has an invalid value in its query. ${encodeAdvice}`
        : `has a value for \`${name}\` that is not ${conversion.expected}`
    )
  }
  return parts
}

const withoutSynonyms = (given: Parts): Parts => {
  const parts = { ...given }
  for (const [synonym, name] of synonyms) {
    if (!(synonym in parts)) continue
    parts[name] ??= parts[synonym]
    if (parts[name] !== parts[synonym]) refuseUrl(`contradicts its own option \`${synonym}\``)
    delete parts[synonym]
  }
  return parts
}

// ----------------------------------------------------------------------------------------------------------------- URL

const schemes = /^(?:unix|(?:redis|valkey)(s)?(?:\+(sentinel|cluster))?):\/\//

/** What follows the scheme: credentials up to the last `@` of the authority, hosts, path, query and fragment. */
const sections = /^(?:([^/?#]*)@)?([^/?#]*)([^?#]*)\??([^#]*)(.*)$/s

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
  /^\/?$/.test(path) ? {} : { db: integer.read(path.slice(1)) ?? refuseUrl("names a database that is not a number") }

const readEndpoint = (kind: string, hosts: string, path: string): Parts => {
  if (kind === "unix") {
    return hosts === "" && path.length > 1
      ? { path: decoded(path) }
      : refuseUrl("has no absolute path, like unix:///run/redis.sock")
  }
  if (kind === "single") return { ...readAddress(hosts), ...readDatabase(path) }
  const members = hosts.split(",").map(readAddress)
  if (kind === "cluster") return { nodes: members, ...readDatabase(path) }
  const [, name = "", database = ""] = /^\/([^/]*)(.*)$/.exec(path) ?? []
  if (name === "") refuseUrl("does not name the primary, like redis+sentinel://host:26379/name")
  return { sentinels: members, name: decoded(name), ...readDatabase(database) }
}

const readUrl = (given: unknown): Parts => {
  if (typeof given !== "string") return refuseUrl("is not a string")
  // As in a browser. A secret that was read from a file often ends with a line break.
  const url = given.trim().replace(/[\t\n\r]/g, "")
  if (url === "") refuseUrl("is empty")
  const [scheme, secure, kind = scheme === "unix://" ? "unix" : "single"] = schemes.exec(url) ??
    refuseUrl("begins with none of redis://, rediss://, valkey://, valkeys:// and unix://")
  const [, credentials, hosts = "", path = "", query = "", fragment = ""] = sections.exec(url.slice(scheme.length)) ??
    []
  // A `/` or `#` in a password ends the authority early, and a piece of the password would pass for the host.
  if (fragment.includes("@") || path.includes("@") && !url.startsWith("unix:///")) {
    refuseUrl(`has an \`@\` after its host. ${encodeAdvice}`)
  }
  const place = readEndpoint(kind, hosts, path)
  // A plus in a password of sentinels is a plus, as it is in the password before the host.
  const fromQuery = readQuery(kind === "sentinel" ? query.replaceAll("+", "%2B") : query)
  const parts = withoutSynonyms({
    ...fromQuery,
    ...readCredentials(credentials ?? ""),
    ...place,
    ...secure !== undefined && { tls: fromQuery["tls"] || true }
  })
  return kind === "sentinel" && parts["tls"] ? { ...parts, sentinelTLS: true } : parts
}

// ------------------------------------------------------------------------------------------------------------- options

const isIntegerIn = (input: unknown, from: number, to: number): boolean =>
  typeof input === "number" && Number.isInteger(input) && input >= from && input <= to

const isPort = (port: unknown): boolean => isIntegerIn(port, 1, 65_535)

const describe = (given: unknown): string =>
  typeof given === "number" ? String(given) : `a value of type ${typeof given}`

const useUrl = "A URL belongs in the option `url`"

const checkAddresses = (option: string, members: ReadonlyArray<HostAndPort>, example: string): void => {
  const like = `such as { host: "${example}" }`
  if (!Array.isArray(members) || members.length === 0) refuse(option, `have at least one address, ${like}`)
  for (const member of members) {
    if (typeof member !== "object" || member === null || member.host && !isHost(member.host)) {
      refuse(
        option,
        `have addresses ${like}, whose host is only a name or an IP address. ${useUrl} of RedisLayer.layer`
      )
    }
    if (member.port !== undefined && !isPort(Number(member.port))) refuse(option, "have ports from 1 to 65535")
  }
}

const check = ({ db, host, name, path, port, sentinels }: ClientOptions): void => {
  if (host && !isHost(host)) refuse("host", `be only a name or an IP address, without a port. ${useUrl}`)
  if (path && mayHoldPassword(path)) refuse("path", `be the path of a Unix socket. ${useUrl}`)
  if (db !== undefined && !isIntegerIn(db, 0, Infinity)) {
    refuse("db", `be an integer of at least 0, not ${describe(db)}`)
  }
  if (port !== undefined && !isPort(port)) refuse("port", `be an integer from 1 to 65535, not ${describe(port)}`)
  if (!sentinels) return
  checkAddresses("sentinels", sentinels, "sentinel-1")
  if (!name || mayHoldPassword(name)) {
    refuse("name", "be the name of the primary in the configuration of the sentinels")
  }
}

/** The URL can turn TLS on, and the options say how. The URL never turns off TLS that the options request. */
const tlsOf = (inUrl: unknown, own: unknown): ConnectionOptions | undefined =>
  inUrl || own ? { ...objectOf(own), ...objectOf(inUrl) } : undefined

/** ioredis also takes `true`, and the name of a profile. */
const objectOf = (tls: unknown): object => typeof tls === "string" ? { profile: tls } : Object.assign({}, tls)

/**
 * Adds the name of the host for SNI, by which the proxies of managed services route. Node sends none by itself, and TLS
 * forbids an IP address there.
 */
export const tlsFor = (given: ClientOptions["tls"], host = "localhost"): ConnectionOptions | undefined => {
  const tls = tlsOf(undefined, given)
  const name = tls?.host ?? host
  return tls === undefined || isIP(name) !== 0 ? tls : { ...tls, servername: tls.servername ?? name.replace(/\.$/, "") }
}

/** The parts of the URL take precedence over the options. Throws a `TypeError` that names the invalid option. */
export const destinationOf = (url: unknown, own: ClientOptions, ownNodes?: ReadonlyArray<HostAndPort>): Destination => {
  // SAFETY: `conversions` and `readEndpoint` give each part the type of its option.
  const { nodes = ownNodes, sentinelTLS, tls, ...parts } = (url === undefined ? {} : readUrl(url)) as ClientOptions & {
    readonly nodes?: ReadonlyArray<HostAndPort>
  }
  const options: ClientOptions = {
    ...own,
    ...parts,
    tls: tlsOf(tls, own.tls),
    sentinelTLS: tlsOf(sentinelTLS, own.sentinelTLS)
  }
  // A user who needs no password must still send one.
  if (parts.username !== undefined) options.password ??= ""
  check(options)
  if (nodes !== undefined) {
    checkAddresses("nodes", nodes, "redis-1")
    if (parts.db) refuseUrl("names a database, but a cluster has only database 0")
    return { options, nodes: nodes.map(({ host = "localhost", port = 6379 }) => ({ host, port })) }
  }
  const { host, path, sentinels } = options
  if (sentinels) options.sentinels = sentinels.map((one) => ({ ...one, port: one.port ?? 26_379 }))
  else if (!path) options.tls = tlsFor(options.tls, host)
  return { options }
}
