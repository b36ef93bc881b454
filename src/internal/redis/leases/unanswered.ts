/** Decides which tokens need a tombstone when they leave (R15, tombstones). */

/**
 * The requests to acquire that have no answer yet on the connection that first sent them (R15, tombstones). If the
 * leave of one runs on a later connection, the network may deliver a copy of the acquire after the leave. Only then is
 * a tombstone worth its memory. After `notAfter`, the server itself refuses the copy (R3, late requests).
 */
export interface Unanswered {
  readonly sent: (token: string, notAfter: number) => void
  /**
   * Notes that an acquire was answered. An answer counts only on the connection that first sent the acquire. On another
   * connection, it belongs to another copy.
   */
  readonly answered: (token: string) => void
  /** Until when the token needs a tombstone, by the server's clock. 0 if it needs none. */
  readonly tombstoneUntil: (token: string) => number
}

export const makeUnanswered = (
  epoch: () => number,
  /**
   * The latest time that the server's clock can show. A slow reply can make this too high, by `slackMillis` at most.
   */
  serverMillis: () => number,
  slackMillis: number,
  /** Whether commands of one connection arrive in the order in which they were sent. */
  isInOrder = true
): Unanswered => {
  const acquires = new Map<string, { readonly epoch: number; readonly notAfter: number }>()
  let latest = 0
  /** The acquires are in the order of `notAfter`, so this ends at the first one that may still arrive. */
  const forgetOld = (): void => {
    for (const [token, { notAfter }] of acquires) {
      if (notAfter + slackMillis >= serverMillis()) break
      acquires.delete(token)
    }
  }
  return {
    sent: (token, notAfter) => {
      if (notAfter !== latest) forgetOld()
      latest = notAfter
      // If the acquire was sent before, that copy may still arrive, until its own time limit.
      const first = acquires.get(token)
      if (first !== undefined) acquires.delete(token)
      acquires.set(token, { epoch: first?.epoch ?? epoch(), notAfter: Math.max(first?.notAfter ?? 0, notAfter) })
    },
    answered: (token) => {
      if (acquires.get(token)?.epoch === epoch()) acquires.delete(token)
    },
    tombstoneUntil: (token) => {
      const acquire = acquires.get(token)
      return acquire === undefined || isInOrder && acquire.epoch === epoch() ? 0 : acquire.notAfter
    }
  }
}
