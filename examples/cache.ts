import { Context, Effect } from "effect"
import { Dlock } from "effect-dlock"

export interface Product {
  readonly sku: string
  readonly price: number
}

export class Catalog extends Context.Service<Catalog, {
  readonly load: (sku: string) => Effect.Effect<Product>
  readonly save: (product: Product) => Effect.Effect<void>
}>()("shop/Catalog") {}

export const product = (sku: string) =>
  Effect.flatMap(Catalog, ({ load }) => load(sku)).pipe(
    Dlock.fanout(`product:${sku}`, {
      keep: "1 minute", // fresh for a minute
      stale: "1 hour", // then still served, while one process refreshes it
      linger: "30 seconds", // a slow load fills the cache even if its callers have timed out
      onBackendError: "run" // while Redis is down, each process loads for itself
    }),
    Effect.timeout("2 seconds")
  )

/** When this has succeeded, `product` returns the new price in every process. */
export const update = (changed: Product) =>
  Effect.flatMap(Catalog, ({ save }) => save(changed)).pipe(Effect.andThen(Dlock.forget(`product:${changed.sku}`)))
