/** Finds the slot of a key, one of 16,384, and reads which server has each slot. */
import { hashTagOf } from "../../port/key.js"
import type { Address } from "./driver.js"
import type { NatMap } from "./natMap.js"
import { translate } from "./natMap.js"

export const slotsCount = 16_384

/** CRC-16/XMODEM, as in the specification of Redis Cluster. */
const checksum = (bytes: Uint8Array): number => {
  let crc = 0
  for (const byte of bytes) {
    crc ^= byte << 8
    for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1
    crc &= 0xffff
  }
  return crc
}

const encoder = new TextEncoder()

/** The slot of a whole Redis key. */
export const slotOf = (key: string): number => checksum(encoder.encode(hashTagOf(key))) % slotsCount

const tags: Array<string | undefined> = []
let tried = 0

/** A hash tag that maps to the slot. It is found by trying numbers, and then cached. */
export const tagOf = (slot: number): string => {
  let tag = tags[slot]
  for (; tag === undefined; tag = tags[slot]) {
    const text = String(tried++)
    tags[slotOf(text)] ??= text
  }
  return tag
}

export interface Topology {
  /** The primary of each slot, by its number. Undefined for a slot without a server. */
  readonly owners: ReadonlyArray<string | undefined>
  /** All servers, by name. */
  readonly addresses: ReadonlyMap<string, Address>
  /** The node IDs of all servers, as far as the reply has them. */
  readonly ids: ReadonlySet<string>
  /** Why `natMap` gave no address for a server, which therefore cannot be reached. Only the first error is kept. */
  readonly natMapError: Error | undefined
}

/**
 * Reads the reply to `CLUSTER SLOTS`. Returns undefined if it is not one. If the host of a server is null or empty, it
 * is the host that was queried. A server with the host `?` cannot be reached, because `cluster-announce-hostname` is
 * not set. Nor can one with the port 0, whose address the cluster has found in other hands.
 */
export const readTopology = (reply: unknown, queriedHost: string, natMap?: NatMap): Topology | undefined => {
  if (!Array.isArray(reply)) return undefined
  const owners = Array<string | undefined>(slotsCount).fill(undefined)
  const addresses = new Map<string, Address>()
  const ids = new Set<string>()
  let natMapError: Error | undefined
  for (const range of reply) {
    if (!Array.isArray(range)) return undefined
    const [from, to, ...servers] = range
    const names = servers.map((server: unknown) => {
      const [host, port, id] = Array.isArray(server) ? server : []
      if (typeof id === "string" && id !== "") ids.add(id)
      if (host === "?") return undefined
      const announced = { host: typeof host === "string" && host !== "" ? host : queriedHost, port: Number(port) }
      const address = translate(announced, natMap)
      if (address instanceof Error) {
        natMapError ??= address
        return undefined
      }
      if (address.port === 0) return undefined
      const name = `${address.host}:${address.port}`
      addresses.set(name, address)
      return name
    })
    owners.fill(names[0], Number(from), Number(to) + 1)
  }
  return { owners, addresses, ids, natMapError }
}
