/** Types shared by both implementations of `#test-edition`. They depend on neither version of Effect. */

/** One line of a log. */
export interface Logged {
  readonly level: string
  readonly message: unknown
  readonly cause: string
  readonly annotations: Readonly<Record<string, unknown>>
}

/** A simulated machine for fibers to run on, so that they use no real promises or timers. */
export interface Host {
  /** A monotonic clock, in milliseconds. */
  readonly now: () => number
  readonly wallMillis: () => number
  /** From 0 to 1. */
  readonly random: () => number
  readonly schedule: (task: () => void) => void
  /** Returns a function that cancels the timer. */
  readonly timer: (millis: number, run: () => void) => () => void
}
