/** Which locks a fiber is inside, and which of them its forks inherit (G88, re-entrancy). */
import * as Edition from "#edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Dlock } from "../../../src/index.js"
import { currentFiber } from "../../../src/internal/runtime/fibers.js"
import { newKey } from "../../support/processes.js"

it.effect("G88: Fibers that each fork the next under a lock pass on only the locks that are still held", () =>
  Effect.gen(function*() {
    const [dlock, key] = [yield* Dlock.Dlock, yield* newKey]
    const captured = yield* dlock.withLock(Effect.context<never>(), key)
    const inherited = Effect.map(currentFiber, (fiber) => Edition.servicesOf(Edition.inheritedBy(fiber)).size)
    const generation = (left: number): Effect.Effect<number, unknown> => {
      if (left === 0) return Effect.andThen(dlock.assertHeld(key), inherited)
      const fork = Effect.forkDetach(Effect.suspend(() => generation(left - 1)))
      const locked = left % 2 === 0
        ? dlock.withLock(fork, `${key}/${left}`)
        : Effect.scoped(Effect.andThen(dlock.lock(`${key}/${left}`), fork))
      return Effect.flatMap(Effect.provide(locked, captured), Fiber.join)
    }
    assert.isBelow(yield* dlock.withLock(generation(100), key), (yield* inherited) + 30)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("G88: A fork is inside all locks around it, however many they are", () =>
  Effect.gen(function*() {
    const key = yield* newKey
    const keys = Array.from({ length: 20 }, (_, i) => `${key}/${i}`)
    const nested = (depth: number): Effect.Effect<unknown, unknown, Dlock.Dlock> => {
      const check = Effect.flatMap(Effect.forkChild(Effect.forEach(keys.slice(0, depth), Dlock.assertHeld)), Fiber.join)
      const next = keys[depth]
      return next === undefined ? check : Effect.andThen(Dlock.withLock(nested(depth + 1), next), check)
    }
    yield* nested(0)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("G88: A fork finds its lock inside a context that its parent captured under an earlier lock", () =>
  Effect.gen(function*() {
    const key = yield* newKey
    const captured = yield* Dlock.withLock(Effect.context<never>(), key)
    const fork = Effect.forkChild(Effect.provide(Dlock.assertHeld(key), captured))
    yield* Dlock.withLock(Effect.flatMap(fork, Fiber.join), key)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("G88: A lock and a semaphore with the same key are not inside each other", () =>
  Effect.gen(function*() {
    const key = yield* newKey
    yield* Dlock.withLock((yield* Dlock.semaphore(key)).withPermits(1)(Effect.void), key)
  }).pipe(Effect.provide(Dlock.layerMemory)))
