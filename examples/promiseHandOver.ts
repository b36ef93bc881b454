import type { DlockPromise } from "effect-dlock"

interface Shop {
  readonly reserve: (order: string, signal: AbortSignal) => Promise<void>
  readonly enqueue: (job: { order: string; ticket: string }) => Promise<void>
  readonly ship: (order: string, signal: AbortSignal) => Promise<void>
}

export const orders = (locks: DlockPromise.FullInstance, shop: Shop) => ({
  onRequest: async (order: string) => {
    await using lock = await locks.acquire(`order:${order}`, { ttl: "1 minute", wait: "5 seconds" })
    await shop.reserve(order, lock.signal)
    await shop.enqueue({ order, ticket: await lock.handOver() }) // the key stays locked, even if `enqueue` fails
  },
  onJob: async (job: { order: string; ticket: string }) => {
    await using lock = await locks.adopt(job.ticket) // ahead of all waiters
    await shop.ship(job.order, lock.signal)
  }
})
