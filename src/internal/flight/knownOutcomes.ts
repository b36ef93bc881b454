/**
 * The cached results that this process reads again and again. A read names the run that it knows, and the store
 * sends no payload if that is still the cached one (R66, hits are reads). So the store decides about every hit.
 */
import type { Known } from "../port/flightStore.js"
import { isSuccess } from "./payload.js"

/** An entry takes about this much, however short its payload is. */
const lengthMin = 1_024

/** Of all payloads together. Their decoded values take about twice as much again. */
const lengthMax = 2 ** 24

const idleMillisMax = 60_000

/** A new outcome displaces none that was read this recently, or a loop over more ids than fit would never find one. */
const inUseMillis = 2_000

/** A search from the oldest entry passes all the gaps that reads have left, so not every read can afford it. */
const searchMillis = 100

interface Entry {
  readonly length: number
  readonly readAt: number
  readonly run: string
  /** The first read of a run only takes a place. Outcomes that nobody reads again would keep the garbage collector busy. */
  readonly outcome: Known | undefined
}

export class KnownOutcomes {
  /** The one that was read last comes last. */
  private readonly byId = new Map<string, Entry>()
  private length = 0
  private searchedAt = -Infinity

  get(id: string): Known | undefined {
    return this.byId.get(id)?.outcome
  }

  onRead(id: string, outcome: Known | undefined, now: number): void {
    const previous = this.delete(id)
    // The callers of a failure share one error, which later ones must not inherit.
    const length = outcome !== undefined && isSuccess(outcome.payload) ? Math.max(lengthMin, outcome.payload.length) : 0
    if (now >= this.searchedAt + searchMillis) this.makeRoom(length, now)
    if (outcome === undefined || length === 0 || this.length + length > lengthMax) return
    const { run } = outcome
    this.byId.set(id, { length, readAt: now, run, outcome: previous?.run === run ? outcome : undefined })
    this.length += length
  }

  private makeRoom(length: number, now: number): void {
    this.searchedAt = now
    const idleMillis = this.length + length > lengthMax ? inUseMillis : idleMillisMax
    for (const [id, { readAt }] of this.byId) {
      if (now - readAt < idleMillis) return
      this.delete(id)
    }
  }

  private delete(id: string): Entry | undefined {
    const entry = this.byId.get(id)
    if (entry !== undefined) this.byId.delete(id)
    this.length -= entry?.length ?? 0
    return entry
  }
}
