/** What a held lock keeps in memory. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { setImmediate as nextTurn } from "node:timers/promises"
import { Dlock } from "../../src/index.js"
import { currentFiber } from "../../src/internal/runtime/fibers.js"
import { collectGarbage } from "../support/garbage.js"

it.live("Locks in a long-lived scope do not keep the ended fibers that acquired them", () =>
  Effect.gen(function*() {
    const keys = Array.from({ length: 500 }, (_, i) => `key ${i}`)
    const weakly = Effect.map(currentFiber, (fiber) => new WeakRef(fiber))
    const fibers = yield* Effect.forEach(keys, (key) => Effect.andThen(Dlock.lock(key), weakly), { concurrency: 2 })
    // A new `WeakRef` keeps its target until the end of the turn.
    yield* Effect.promise(() => nextTurn())
    collectGarbage()
    // The check for re-entrancy remembers the latest few.
    assert.isBelow(fibers.filter((fiber) => fiber.deref() !== undefined).length, 100)
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))
