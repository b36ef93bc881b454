/**
 * Estimates the latest time that the server's clock can show, from the times in its replies (R3, late requests; R32, no
 * outdated outcomes). This estimate never decides whether a lease has ended.
 *
 * A reply bounds the offset between the two clocks on both sides: the server read its clock after the command was
 * sent, and before the reply arrived. The lowest upper bound counts, because a slow reply gives one that is too high by
 * the time it took. The bound rises slowly, because the clocks may drift apart. If a reply shows a later time than the
 * bound allows, the server's clock was stepped forward, and only that reply counts.
 */
export interface ServerClock {
  readonly synchronized: () => boolean
  /** The server's clock showed `serverMillis` at some moment between `sentAt` and `receivedAt`. */
  readonly learn: (serverMillis: number, sentAt: number, receivedAt: number) => void
  /** Discards the estimate, because another server answers from now on, and has its own clock. */
  readonly forget: () => void
  /** The latest time that the server's clock can show at a local time, before or after the last reply. */
  readonly atMost: (at: number) => number
}

/** How fast two clocks can drift apart, as a fraction of the elapsed time. */
const drift = 0.01

/** The least time that passes on a server's clock while `millis` pass here. */
export const passedAtLeast = (millis: number): number => Math.max(0, Math.floor(millis * (1 - drift)) - 1)

export const makeServerClock = (): ServerClock => {
  let offset: number | undefined
  let learnedAt = 0
  const offsetAt = (at: number): number => (offset ?? 0) + drift * Math.abs(at - learnedAt)
  return {
    synchronized: () => offset !== undefined,
    learn: (serverMillis, sentAt, receivedAt) => {
      const known = offsetAt(receivedAt)
      const isStepped = serverMillis - receivedAt > known + 1
      const atMost = serverMillis - sentAt + drift * (receivedAt - sentAt)
      offset = offset === undefined || isStepped ? atMost : Math.min(known, atMost)
      learnedAt = receivedAt
    },
    forget: () => {
      offset = undefined
    },
    // Adds one millisecond, because the server's time was rounded down.
    atMost: (at) => Math.ceil(at + offsetAt(at)) + 1
  }
}
