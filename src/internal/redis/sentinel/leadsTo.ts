/** Compares the other end of a socket with a server that a sentinel names. */
import { lookup } from "node:dns/promises"
import { BlockList, isIP, isIPv6 } from "node:net"
import type { Client, ClientOptions } from "../driver/clients.js"
import { translate } from "../driver/natMap.js"

/** `server` is `host:port`, as the sentinel has it. Resolves to undefined if the host is unknown, also to `natMap`. */
export const leadsTo = async (
  { remoteAddress, remotePort }: Pick<Client["stream"], "remoteAddress" | "remotePort">,
  server: string,
  { Connector, enableTLSForSentinelMode, natMap, tls }: ClientOptions
): Promise<boolean | undefined> => {
  // There is nothing to compare in a tunnel, so the client's own lookup is trusted.
  if (Connector || remoteAddress === undefined) return true
  const colon = server.lastIndexOf(":")
  const named = translate({ host: server.slice(0, colon), port: Number(server.slice(colon + 1)) }, natMap)
  if (named instanceof Error) return undefined
  // ioredis prefers an address in the TLS options.
  const { host = named.host, port = named.port } = enableTLSForSentinelMode && typeof tls === "object" ? { ...tls } : {}
  if (remotePort !== Number(port)) return false
  // These stand for the local machine.
  if (!host || host === "0.0.0.0" || host === "::") return true
  const found = isIP(host) ? [{ address: host }] : await lookup(host, { all: true }).catch(() => undefined)
  return found?.some(({ address }) => isSameAddress(address, remoteAddress))
}

/** An IPv6 address has many spellings, and can stand for one of IPv4. */
const isSameAddress = (one: string, other: string): boolean => {
  if (one === other) return true
  const familyOf = (address: string) => isIPv6(address) ? "ipv6" : "ipv4"
  const list = new BlockList()
  list.addAddress(one, familyOf(one))
  return list.check(other, familyOf(other))
}
