import { DlockError, type DlockPromise } from "effect-dlock"

interface Shop {
  readonly reserve: (order: string, signal: AbortSignal) => Promise<void>
  readonly enqueue: (job: { order: string; ticket: string }) => Promise<void>
  readonly ship: (order: string, signal: AbortSignal) => Promise<void>
}

export const orders = (locks: DlockPromise.Instance, shop: Shop) => ({
  onRequest: async (order: string) => {
    await using lock = await locks.acquire(`order:${order}`, { ttl: "1 minute", wait: "5 seconds" })
    await shop.reserve(order, lock.signal)
    await shop.enqueue({ order, ticket: await lock.handOver() }) // the key stays locked, even if `enqueue` fails
  },
  /** If this returns "busy", delay the job. */
  onJob: async (job: { order: string; ticket: string }): Promise<"done" | "busy"> => {
    const options = { maxHold: "10 minutes" } as const // a last resort: give `ship` a shorter timeout of its own
    const lock = await locks.adopt(job.ticket, options).catch((error: unknown) => {
      if (!(error instanceof DlockError.LockAcquisitionError && error.reason === "TicketOver")) throw error
      // The ticket is no longer valid. Try the key once, because waiting for it could block this worker.
      return locks.tryAcquire(`order:${job.order}`, options)
    })
    if (lock === undefined) return "busy"
    try {
      await shop.ship(job.order, lock.signal)
    } catch (error) {
      await lock.release().catch(console.error) // a lost lock must not hide this error
      throw error
    }
    await lock.release()
    return "done"
  }
})
