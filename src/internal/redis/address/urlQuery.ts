/**
 * Reads the query of a URL. Programs in other languages often share the URL, so an option that means nothing here is
 * ignored, not refused.
 */
import { isIP } from "node:net"

export type Parts = Record<string, unknown>

export interface Ignored {
  readonly name: string
  /** Whether the name may be a piece of a password, which no message may show. */
  readonly mayBeSecret: boolean
  readonly asksForTls: boolean
  /** Whether it makes more sense as the rest of a password that is not encoded than as an option. */
  readonly looksLikePassword: boolean
}

export interface Query {
  /** The options of ioredis, the synonyms `database` and `ssl`, and `servername` of `tls`. */
  readonly parts: Parts
  /** The options that are unknown, or have an invalid value. */
  readonly ignored: ReadonlyArray<Ignored>
}

/** Returns `undefined` for an invalid text. */
type Conversion = (text: string) => unknown

const text: Conversion = (text) => text

/** A timer cannot count further than 2 ** 31 - 1. */
export const integer = (text: string): number | undefined =>
  /^\d+$/.test(text) && Number(text) < 2 ** 31 ? Number(text) : undefined

const flag: Conversion = (text) =>
  /^(true|1|yes|on)$/i.test(text) ? true : /^(false|0|no|off)$/i.test(text) ? false : undefined

const oneOf = (values: Readonly<Record<string, unknown>>): Conversion => (text) =>
  Object.hasOwn(values, text) ? values[text] : undefined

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
  ["maxRetriesPerRequest", (text) => text === "null" ? null : integer(text)],
  // TLS forbids an IP address here.
  ["servername", (text) => /^[\w.-]+$/.test(text) && isIP(text) === 0 ? text : undefined],
  // ioredis has named sets of TLS options.
  ["tls", (text) => /^RedisCloud(Fixed|Flexible)$/.test(text) ? { profile: text } : flag(text)]
])

/** The options by which other clients demand TLS. Those that only configure it, such as `sslHost`, demand nothing. */
const tlsSwitch = /^(?:(?:use|enable|require|force|start)?(?:ssl|tls)(?:enabled?|required|mode|certreqs)?|secure)$/i

const notDemanded = /^(?:false|f|0|no|n|off|disabled?|allow|prefer(?:red)?|(?:cert_)?(?:none|optional)|)$/i

/** Some clients also separate options by `;` or `,`. */
export const asksForTls = (option: string): boolean =>
  option.split(/[;,?]/).some((piece) => {
    const [name = "", value = "true"] = piece.split("=")
    return tlsSwitch.test(name.replace(/[_.-]/g, "")) && !notDemanded.test(value) ||
      /^scheme=(tls|rediss)$/i.test(piece)
  })

/** The options of other clients in whose value an `@` is at home. */
const mayHoldAt = /^[\w.-]*(?:name|user|pass|auth|cert|key|file|path)[\w.-]*$/i

export const readQuery = (query: string): Query => {
  const parts: Parts = {}
  const ignored: Array<Ignored> = []
  // With an `@`, the whole query may be the end of a password. After a password, the next name may be its end.
  let mayBeSecret = query.includes("@")
  for (const option of query.split("&")) {
    // The `&` keeps a leading `?` in the name.
    for (const [name, given] of new URLSearchParams(`&${option}`)) {
      const conversion = conversions.get(name)
      const value = conversion?.(given)
      if (value !== undefined) parts[name] = value
      else if (conversion === undefined || given !== "") {
        ignored.push({
          name,
          mayBeSecret: mayBeSecret || !/^[\w.-]+$/.test(name),
          asksForTls: asksForTls(option.includes("=") ? `${name}=${given}` : name),
          looksLikePassword: mayBeSecret && !option.includes("=") || option.includes("@") && !mayHoldAt.test(name)
        })
      }
      mayBeSecret ||= /password/i.test(name)
    }
  }
  return { parts, ignored }
}
