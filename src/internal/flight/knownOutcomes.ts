/**
 * The large cached outcomes that this process reads again and again. A read names the run that it knows, and the store
 * sends no payload if that is still the cached one (R66, hits are reads). So the store decides about every hit.
 */
import type { Found } from "../port/flightStore.js"

export type Known = Pick<Found, "run" | "payload">

/** A shorter payload costs little beside the rest of a hit. */
const lengthMin = 4_096

/** Of all payloads together. Their decoded values take about twice as much again. */
const lengthMax = 8_388_608

export class KnownOutcomes {
  /** The one that was read last comes last. */
  private readonly byId = new Map<string, { readonly length: number; readonly outcome: Known | undefined }>()
  private length = 0

  get(id: string): Known | undefined {
    return this.byId.get(id)?.outcome
  }

  /** A first read only takes a place. Outcomes that nobody reads again would keep the garbage collector busy. */
  onRead(id: string, outcome: Known | undefined): void {
    const isRepeated = this.delete(id)
    const length = outcome?.payload.length ?? 0
    if (length < lengthMin || length > lengthMax) return
    this.byId.set(id, { length, outcome: isRepeated ? outcome : undefined })
    this.length += length
    if (this.length <= lengthMax) return
    for (const oldest of this.byId.keys()) {
      this.delete(oldest)
      if (this.length <= lengthMax) return
    }
  }

  private delete(id: string): boolean {
    this.length -= this.byId.get(id)?.length ?? 0
    return this.byId.delete(id)
  }
}
