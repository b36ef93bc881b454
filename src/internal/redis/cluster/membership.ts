/**
 * R69 (cluster membership): decides whether a server belongs to our cluster, as a pure function. An address can outlive
 * its server, because a node is removed and keeps running, or another pod gets its IP.
 */
import type { Topology } from "../driver/slots.js"

export type Standing =
  | "Member"
  /** It belongs to another cluster. */
  | "Foreign"
  /** It knows no slots, like a node that is new or has been removed. */
  | "Empty"

/**
 * Compares the map that a server reports with the last one that counted. Either IDs or addresses can show that they
 * are of one cluster: a restored cluster has new addresses, and one that was rebuilt in place has new IDs.
 */
export const standingOf = (map: Topology, last: Topology | undefined): Standing => {
  if (map.addresses.size === 0 && map.ids.size === 0) return "Empty"
  // Without IDs, nothing would tell a stranger from a cluster that has moved.
  if (last === undefined || last.ids.size === 0) return "Member"
  if ([...map.ids].some((id) => last.ids.has(id))) return "Member"
  const primaries = [...new Set(last.owners)].filter((name) => name !== undefined)
  return 2 * primaries.filter((name) => map.addresses.has(name)).length > primaries.length ? "Member" : "Foreign"
}
