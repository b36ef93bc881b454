/**
 * Turns a URL and options into the destination to connect to.
 *
 * Invalid input throws a `TypeError`, which never quotes anything that could be part of a password.
 */
import { isIP } from "node:net"
import type { ConnectionOptions } from "node:tls"
import type { ClientOptions } from "../driver/clients.js"
import type { Address } from "../driver/driver.js"
import { rejectFatalValues, tlsWarningsOf, withNumbers } from "./textOptions.js"
import type { HostAndPort, Url } from "./url.js"
import { isHost, isIntegerIn, isPort, readUrl, refuse, refuseUrl } from "./url.js"
import { warningsOf } from "./urlWarnings.js"

/** The options of ioredis, and for a cluster its seed nodes. */
export interface Destination {
  readonly options: ClientOptions
  readonly nodes?: ReadonlyArray<Address> | undefined
  readonly warnings: ReadonlyArray<string>
}

/** Whether a text that errors and logs would show looks like a URL, or like credentials before a host. */
export const mayHoldPassword = (text: unknown): boolean => /:\/\/|:.*@|password=/is.test(String(text))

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
    refuse("name", "be the name of the primary in the Sentinel configuration")
  }
}

/** Ignoring a demand for TLS would send the password in plaintext. */
const checkPlaintext = ({ ignored }: Url): void => {
  const demand = ignored.find(({ asksForTls }) => asksForTls)
  if (demand === undefined) return
  const option = demand.mayBeSecret ? "an option" : `\`${demand.name}\``
  refuseUrl(
    `asks for TLS with ${option} in its query, which does not turn it on. Begin it with rediss instead of redis`
  )
}

/** The URL can turn TLS on, and the options say how. The URL never turns off TLS that the options request. */
const tlsOf = (inUrl: unknown, own: unknown): ConnectionOptions | undefined =>
  inUrl || own ? { ...objectOf(own), ...objectOf(inUrl) } : undefined

/** ioredis also takes `true`, and the name of a profile. */
export const objectOf = (tls: unknown): object => typeof tls === "string" ? { profile: tls } : Object(tls)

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
export const destinationOf = (
  given: unknown,
  givenOptions: ClientOptions,
  ownNodes?: ReadonlyArray<HostAndPort>
): Destination => {
  const own = withNumbers(givenOptions)
  const url = given === undefined ? undefined : readUrl(given)
  // SAFETY: `readUrl` gives each part the type of its option.
  const { nodes = ownNodes, sentinelTLS, tls, ...parts } = (url?.parts ?? {}) as ClientOptions & {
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
  // Ignoring it would let two applications share their locks and cached results.
  if (nodes !== undefined && (options.db || own.db)) {
    refuse("db", "be 0 or left out for a cluster, in its URL too. Use `prefix` to keep applications apart")
  }
  rejectFatalValues(options)
  if (url !== undefined && options.tls === undefined) checkPlaintext(url)
  const warnings = [
    ...url === undefined ? [] : warningsOf(url, options),
    ...tls ? [] : tlsWarningsOf("tls", own.tls),
    ...sentinelTLS || !options.sentinels ? [] : tlsWarningsOf("sentinelTLS", own.sentinelTLS)
  ]
  // The ports of members can be text too. They are compared with those that ioredis has parsed.
  if (nodes !== undefined) {
    checkAddresses("nodes", nodes, "redis-1")
    const seeds = nodes.map(({ host = "localhost", port = 6379 }) => ({ host, port: Number(port) }))
    return { options, nodes: seeds, warnings }
  }
  const { host, path, sentinels } = options
  if (sentinels) options.sentinels = sentinels.map((one) => ({ ...one, port: Number(one.port ?? 26_379) }))
  else if (!path) options.tls = tlsFor(options.tls, host)
  return { options, warnings }
}
