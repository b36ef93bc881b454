/** Limits the lines about stuck locks. Healthy slow jobs can look stuck all day, so the limit is by the hour. */

const windowMillis = 3_600_000

/** Each warning gets this many lines in any hour. */
const linesMax = 20

/**
 * Each of the last lines is for something that has lasted twice as long as the line before requires. A deadlock
 * outlasts any healthy job, so it still gets one after slow jobs have used up the others.
 */
const reservedLines = 5

export type Warning = "Wait" | "NestedWait" | "Hold"

export class StuckLines {
  /** When each warning has named each key, the oldest first. */
  private readonly named: Record<Warning, Map<string, number>> = {
    Wait: new Map(),
    NestedWait: new Map(),
    Hold: new Map()
  }

  constructor(private readonly now: () => number) {}

  /** Whether the key gets a line now. `overdue` is how long it has lasted, as a multiple of the warning's threshold. */
  admits(warning: Warning, key: string, overdue: number): boolean {
    const [named, now] = [this.named[warning], this.now()]
    for (const [earlier, at] of named) if (now - at >= windowMillis) named.delete(earlier)
    const doublings = Math.max(0, named.size + 1 - (linesMax - reservedLines))
    if (named.has(key) || named.size === linesMax || overdue < 2 ** doublings) return false
    named.set(key, now)
    return true
  }
}
