/** Warns once for each outage in which the store serves stale outcomes, but refuses writes (R56, stale outcomes). */
import { logWarning } from "../diagnostics/log.js"
import type { Stale } from "../port/flightStore.js"
import type { Flights } from "./flightEngine.js"

const repeatMillis = 60_000
const idsMax = 1_000

export class RefusedRevalidations {
  private warnedAt = -Infinity
  private quietUntil = -Infinity
  /** The first ids that were refused since the warning. */
  private readonly ids = new Set<string>()

  constructor(private readonly flights: Pick<Flights, "fork" | "now">) {}

  /**
   * The next warning needs a write since the last. If one id was both written and refused, in either order, the outage
   * is a new one. Any other write can come from a healthy node of a cluster, so it allows only one warning a minute.
   */
  onStale(id: string, { ageMillis, isDue, refusal }: Stale, sentAt: number): void {
    const { flights, ids, warnedAt } = this
    if (isDue) this.quietUntil = Math.min(this.quietUntil, warnedAt + (ids.has(id) ? 0 : repeatMillis))
    if (refusal === "") return
    if (flights.now() >= this.quietUntil || sentAt - ageMillis > warnedAt) this.warn(refusal)
    if (ids.size < idsMax) ids.add(id)
  }

  private warn(refusal: string): void {
    const { flights, ids } = this
    this.warnedAt = flights.now()
    this.quietUntil = Infinity
    ids.clear()
    flights.fork(logWarning(`Stale results are served without a refresh until Redis accepts writes again: ${refusal}`))
  }
}
