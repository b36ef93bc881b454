import { Context, Effect, Schedule, Schema } from "effect"
import { Dlock } from "effect-dlock"

export const Product = Schema.Struct({ sku: Schema.String, price: Schema.Number })
export type Product = typeof Product.Type

export class Catalog extends Context.Service<Catalog, {
  readonly load: (sku: string) => Effect.Effect<Product>
  readonly save: (product: Product) => Effect.Effect<void>
}>()("shop/Catalog") {}

/** Call this and `update` outside of any transaction, or an uncommitted or outdated price can be cached. */
export const product = (sku: string) =>
  Effect.flatMap(Catalog, ({ load }) => load(sku)).pipe(
    Dlock.fanout(`product:${sku}`, {
      schema: { success: Product, error: Schema.Never },
      keep: "1 minute", // fresh for a minute
      stale: "1 hour", // then still served, while one process refreshes it
      linger: "10 seconds", // a slow load fills the cache even if its callers have timed out
      maxRun: "10 seconds", // a load that hangs is cancelled, so that the next call can try again
      // While Redis is down, each process loads for itself. Give the layer a `commandTimeout` such as "500 millis".
      onBackendError: "run"
    }),
    Effect.timeout("2 seconds")
  )

/** When this has succeeded, `product` returns the new price in every process. */
export const update = (changed: Product) =>
  Effect.flatMap(Catalog, ({ save }) => save(changed)).pipe(
    // A save that fails or is interrupted may still have committed.
    Effect.onExit(() =>
      Effect.retry(Dlock.forget(`product:${changed.sku}`), { times: 3, schedule: Schedule.exponential("200 millis") })
    )
  )
