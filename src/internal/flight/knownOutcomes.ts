/**
 * The large cached results that this process reads again and again. A read names the run that it knows, and the store
 * sends no payload if that is still the cached one (R66, hits are reads). So the store decides about every hit.
 */
import type { Found } from "../port/flightStore.js"
import { isSuccess } from "./payload.js"

export type Known = Pick<Found, "run" | "payload">

/** A shorter payload costs little beside the rest of a hit. */
const lengthMin = 4_096

/** Of all payloads together. Their decoded values take about twice as much again. */
const lengthMax = 2 ** 24

const idleMillisMax = 60_000

/** A new outcome displaces none that was read this recently, or a loop over more ids than fit would never find one. */
const inUseMillis = 2_000

interface Entry {
  readonly length: number
  readonly readAt: number
  /** A first read only takes a place. Outcomes that nobody reads again would keep the garbage collector busy. */
  readonly outcome: Known | undefined
}

export class KnownOutcomes {
  /** The one that was read last comes last. */
  private readonly byId = new Map<string, Entry>()
  private length = 0

  get(id: string): Known | undefined {
    return this.byId.get(id)?.outcome
  }

  onRead(id: string, outcome: Known | undefined, now: number): void {
    const isRepeated = this.delete(id)
    // The callers of a failure share one error, which later ones must not inherit.
    const isWanted = outcome !== undefined && outcome.payload.length >= lengthMin && isSuccess(outcome.payload)
    const length = isWanted ? outcome.payload.length : 0
    if (this.length > 0) this.makeRoom(length, now)
    if (!isWanted || this.length + length > lengthMax) return
    this.byId.set(id, { length, readAt: now, outcome: isRepeated ? outcome : undefined })
    this.length += length
  }

  private makeRoom(length: number, now: number): void {
    for (const [id, { readAt }] of this.byId) {
      if (now - readAt < (this.length + length > lengthMax ? inUseMillis : idleMillisMax)) return
      this.delete(id)
    }
  }

  private delete(id: string): boolean {
    this.length -= this.byId.get(id)?.length ?? 0
    return this.byId.delete(id)
  }
}
