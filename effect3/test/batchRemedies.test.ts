/** What docs/effect.md advises for the items of a batch that need the same keys or permits. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import { Dlock } from "../../src/index.js"

interface Load extends Request.Request<number> {
  readonly key: string
}

it.effect("With `withMulti` around the batch and a permit inside the resolver, all items share one batch", () =>
  Effect.gen(function*() {
    const api = yield* Dlock.semaphore("api", { permits: 1 })
    const resolver = RequestResolver.makeBatched((all: Array<Load>) =>
      Effect.orDie(api.withPermits(1)(Effect.forEach(all, Request.succeed<Load>(all.length))))
    )
    const keys = ["a", "b", "a"]
    const load = (key: string) => Effect.request(Request.of<Load>()({ key }), resolver)
    const batch = Effect.forEach(keys, load, { batching: true })
    assert.deepStrictEqual(yield* Dlock.withMulti(batch, keys), [3, 3, 3])
  }).pipe(Effect.provide(Dlock.layerMemory)))
