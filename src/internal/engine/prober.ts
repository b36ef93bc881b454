import * as Limits from "./limits.js"

/**
 * Checks that messages still arrive while a waiter depends on them.
 *
 * Invariant: while a caller waits, the next check is at most `probeEveryMillis` away. The first waiter after a quiet
 * time is not checked for a moment, because most waiters get their message before that. This happens only once in a
 * row: many short waits without a message are typical of a dead subscriber.
 */
export class Prober {
  waiting = 0
  at = 0
  wasPostponed = false

  constructor(readonly probe: () => void) {}

  /** Adds to the number of waiters. Returns the latest time for the next `tick`. */
  addWaiters(more: number, now: number): number {
    const wasQuiet = this.waiting === 0
    this.waiting += more
    if (!wasQuiet || more <= 0) return Infinity
    if (this.at <= now && !this.wasPostponed) {
      this.at = now + Limits.probeAfterMillis
      this.wasPostponed = true
    }
    return this.at
  }

  /** Returns the time for the next `tick`. */
  tick(now: number): number {
    if (this.waiting === 0) return Infinity
    if (now >= this.at) {
      this.at = now + Limits.probeEveryMillis
      this.wasPostponed = false
      this.probe()
    }
    return this.at
  }
}
