/** A job inherits the scheduling of its first caller, so its fiber can yield at any step. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as Dlock from "../../../src/Dlock.js"

it.live.each([3, 4, 5, 6, 7, 8])(
  "R31: A job runs if its fiber yields after %i steps",
  (steps) =>
    Effect.gen(function*() {
      const shared = Dlock.fanout("id", Effect.succeed("done"))
      assert.strictEqual(yield* Effect.provideService(shared, Scheduler.MaxOpsBeforeYield, steps), "done")
    }).pipe(Effect.provide(Dlock.layerMemory))
)
