/** Warns once for each outage in which the store serves stale outcomes, but refuses writes (R56, stale outcomes). */
import { logWarning } from "../log.js"
import type { Stale } from "../port/flightStore.js"
import type { Flights } from "./flightEngine.js"

export class RefusedRevalidations {
  private warned: { readonly id: string; readonly at: number } | undefined

  constructor(private readonly flights: Pick<Flights, "fork" | "now">) {}

  /**
   * Other ids can be on healthy servers, so their writes do not end an outage. Two things prove that it has ended: a
   * write for the id in the warning, and a refusal for an outcome that was stored after the warning.
   */
  onStale(id: string, { ageMillis, isDue, refusal }: Stale, sentAt: number): void {
    const { flights, warned } = this
    if (isDue && warned?.id === id) this.warned = undefined
    if (refusal === "" || (warned !== undefined && sentAt - ageMillis <= warned.at)) return
    this.warned = { id, at: flights.now() }
    flights.fork(logWarning(`Stale results are served without a refresh until Redis accepts writes again: ${refusal}`))
  }
}
