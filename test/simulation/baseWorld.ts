/** What every kind of simulated world has: its time, random numbers, trace and verdict. */
import type { Random } from "./random.js"
import * as RandomModule from "./random.js"
import { Timeline } from "./timeline.js"

export interface Violation {
  readonly invariant: string
  readonly what: string
}

export abstract class BaseWorld extends Timeline {
  readonly random: Random
  readonly trace: Array<string> = []
  readonly counts = new Map<string, number>()
  violation: Violation | undefined

  constructor(readonly seed: number, readonly isTraced: boolean) {
    super()
    this.random = RandomModule.make(seed)
  }

  /** How long the next data takes, one way. */
  abstract latency(): number

  abstract timerLateness(): number

  log(who: string, text: () => string): void {
    if (this.isTraced) this.trace.push(`${this.now.toFixed(3).padStart(10)} ${who.padEnd(6)} ${text()}`)
  }

  count(what: string, times = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + times)
  }

  /** Records a violation. Only the first counts, because later ones can be its consequences. */
  violate(invariant: string, what: string): void {
    this.violation ??= { invariant, what }
    this.log("JUDGE", () => `${invariant}: ${what}`)
  }
}
