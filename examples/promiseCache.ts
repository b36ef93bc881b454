import type { DlockPromise } from "effect-dlock"

interface Catalog {
  readonly load: (sku: string, signal: AbortSignal) => Promise<{ price: number }>
  readonly save: (sku: string, price: number) => Promise<void>
}

export const cachedCatalog = (locks: DlockPromise.Instance, catalog: Catalog) => ({
  product: (sku: string) =>
    locks.fanout(`product:${sku}`, ({ signal }) => catalog.load(sku, signal), {
      keep: "1 minute", // fresh for a minute
      stale: "1 hour", // then still served, while one process refreshes it
      linger: "10 seconds", // a slow load fills the cache even if its callers have given up
      maxRun: "10 seconds", // a load that hangs is cancelled, so that the next call can try again
      signal: AbortSignal.timeout(2_000) // this caller waits for at most 2 seconds
    }),
  setPrice: async (sku: string, price: number) => {
    await catalog.save(sku, price).catch(async (error: unknown) => {
      await locks.forget(`product:${sku}`).catch(console.error) // a save that throws may still have committed
      throw error
    })
    await locks.forget(`product:${sku}`) // from now on, every process gets the new price
  }
})
