/** Merges what the members of a quorum report about one lock or flight. */
import { defined } from "../diagnostics/assert.js"
import type { FlightInspection } from "../port/flightStore.js"
import type { Inspection, Target } from "../port/store.js"
import type { Members } from "./members.js"

/**
 * Merges the inspections of all members. The result has every holder that a member knows, with the names of those
 * members.
 */
export const mergeInspections = (
  members: Members,
  { key }: Target,
  received: ReadonlyMap<number, Inspection>
): Inspection => {
  const all = members.orderOf(key).flatMap((member) => {
    const seen = received.get(member)
    return seen === undefined ? [] : [{ name: members.at(member).name, seen }]
  })
  const holders = new Map<number, Inspection["holders"][number]>()
  for (const { name, seen } of all) {
    for (const holder of seen.holders) {
      const { isReserved = true, remainingMillis = 0, servers = [] } = holders.get(holder.fence) ?? {}
      holders.set(holder.fence, {
        ...holder,
        remainingMillis: Math.max(remainingMillis, holder.remainingMillis),
        isReserved: isReserved && holder.isReserved,
        servers: [...servers, name]
      })
    }
  }
  const maxOf = (numbers: ReadonlyArray<number>): number => Math.max(0, ...numbers)
  // Locks are granted again when a majority has left its grace.
  const graceMillis = all.map(({ seen }) => seen.graceMillis ?? 0).sort((a, b) => a - b)[members.majority - 1]
  return {
    ...graceMillis ? { graceMillis } : {},
    limit: defined(all[0], "a majority has answered").seen.limit,
    used: maxOf(all.map(({ seen }) => seen.used)),
    waiting: all.reduce((sum, { seen }) => sum + seen.waiting, 0),
    lastFence: maxOf(all.map(({ seen }) => seen.lastFence)),
    holders: [...holders.values()]
  }
}

/** Merges the inspections of a flight. Several members have it if processes see different servers. */
export const mergeFlights = (
  members: Members,
  id: string,
  received: ReadonlyMap<number, FlightInspection>
): FlightInspection => {
  const all = members.orderOf(id).flatMap((member) => received.get(member) ?? [])
  return {
    leader: all.find(({ leader }) => leader !== undefined)?.leader,
    followers: all.reduce((sum, { followers }) => sum + followers, 0),
    cached: all.find(({ cached }) => cached !== undefined)?.cached
  }
}
