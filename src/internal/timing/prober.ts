import * as Limits from "./limits.js"

/**
 * Checks that messages still arrive while a waiter depends on them.
 *
 * Invariant: while a caller waits, the next check is at most `probeEveryMillis` away. After an idle period the first
 * check is postponed a little, because most waiters get their message before it. It is not postponed twice in a row,
 * because many short waits without a message are typical of a dead subscriber.
 */
export class Prober {
  waiting = 0
  nextProbeAt = 0
  wasPostponed = false

  constructor(readonly probe: () => void) {}

  /** Adds to the number of waiters. Returns the latest time for the next `tick`. */
  addWaiters(change: number, now: number): number {
    const wasQuiet = this.waiting === 0
    this.waiting += change
    if (!wasQuiet || change <= 0) return Infinity
    if (this.nextProbeAt <= now && !this.wasPostponed) {
      this.nextProbeAt = now + Limits.probeAfterMillis
      this.wasPostponed = true
    }
    return this.nextProbeAt
  }

  /** Returns the time for the next `tick`. */
  tick(now: number): number {
    if (this.waiting === 0) return Infinity
    if (now >= this.nextProbeAt) {
      this.nextProbeAt = now + Limits.probeEveryMillis
      this.wasPostponed = false
      this.probe()
    }
    return this.nextProbeAt
  }
}
