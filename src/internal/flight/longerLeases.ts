/** Remembers the ids whose jobs need a longer lease, because they block this process (R77, longer leases). */
import type { Flight } from "./flight.js"

/** An id that is forgotten only loses one more run. */
const idsMax = 1_000

export class LongerLeases {
  private readonly ttlMillisById = new Map<string, number>()

  onOutlasted({ id, terms }: Flight): void {
    const { ttlMillisById } = this
    ttlMillisById.set(id, 2 * terms.ttlMillis)
    if (ttlMillisById.size > idsMax) ttlMillisById.delete(ttlMillisById.keys().next().value!)
  }

  /** Lengthens the lease of a flight that is about to join, if its id needs that. */
  beforeJoin(flight: Flight): void {
    const { id, terms } = flight
    const ttlMillis = this.ttlMillisById.get(id)
    if (ttlMillis === undefined) return
    this.ttlMillisById.delete(id)
    if (ttlMillis <= terms.ttlMillis) return
    flight.terms = { ...terms, ttlMillis }
    // R39 (outcome retention): its followers may have the longer lease too.
    flight.retentionMillis = Math.max(flight.retentionMillis, ttlMillis + terms.commandTimeoutMillis)
  }
}
