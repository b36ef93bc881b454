/** What a held lock keeps in memory. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { setImmediate as nextTurn } from "node:timers/promises"
import { Dlock } from "../../../src/index.js"
import { currentFiber } from "../../../src/internal/runtime/fibers.js"
import { collectGarbage } from "../../support/garbage.js"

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

it.live("A lock does not keep the ended children that its fiber had forked before", () =>
  Effect.gen(function*() {
    const fork = Effect.map(Effect.forkChild(Effect.never), (child) => new WeakRef(child))
    const children = yield* Effect.replicateEffect(fork, 100)
    const countKept = Effect.gen(function*() {
      for (const child of children) yield* Fiber.interrupt(child.deref()!)
      yield* Effect.promise(() => nextTurn())
      collectGarbage()
      return children.filter((child) => child.deref() !== undefined).length
    })
    assert.isBelow(yield* Dlock.withLock(countKept, "key"), 10)
  }).pipe(Effect.provide(Dlock.layerMemory)))
