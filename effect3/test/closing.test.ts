/** Only Effect 3 lets the function of `andThen` and `tap` return a promise. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect3/Effect"
import { Dlock } from "../../src/index.js"

for (const name of ["andThen", "tap"] as const) {
  it.live(`R78: A job does not begin the promise of its \`${name}\` during a shutdown`, () =>
    Effect.gen(function*() {
      let steps = 0
      const started = yield* Effect.makeLatch()
      const region = Effect.map(Effect.uninterruptible(Effect.zipRight(started.open, Effect.sleep(20))), () => 0)
      const step = async () => ++steps
      const job = name === "tap" ? Effect.tap(region, step) : Effect.andThen(region, step)
      yield* Effect.forkDaemon(Dlock.fanout("id", Effect.orDie(job), { keep: "1 hour" })).pipe(
        Effect.zipRight(started.await),
        Effect.provide(Dlock.layerMemory)
      )
      assert.strictEqual(steps, 0)
    }))
}
