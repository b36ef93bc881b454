/** What a lock costs its own process, counted and not timed. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Dlock } from "../../../src/index.js"
import { isHeldInProcess } from "../../../src/internal/lease/heldKeys.js"
import { currentFiber } from "../../../src/internal/runtime/fibers.js"
import { newKey } from "../../support/processes.js"

/** Counts how often it is copied or searched. */
class Services extends Map<string, unknown> {
  visits = 0

  override [Symbol.iterator]() {
    this.visits++
    return super[Symbol.iterator]()
  }

  override values() {
    this.visits++
    return super.values()
  }
}

it.effect("An uncontended lock neither copies nor searches the services of its caller", () =>
  Effect.gen(function*() {
    const [dlock, key, fiber] = [yield* Dlock.Dlock, yield* newKey, yield* currentFiber]
    const semaphore = yield* dlock.semaphore(key)
    const services = new Services(Array.from({ length: 1_000 }, (_, i) => [`service ${i}`, i]))
    yield* Edition.setContext(fiber, Context.makeUnsafe(services))
    for (let i = 0; i < 20; i++) {
      yield* dlock.withLock(dlock.withMulti(Effect.void, [`${key}/1`, `${key}/2`]), key)
      yield* semaphore.withPermits(1)(Effect.void)
    }
    assert.strictEqual(services.visits, 0)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("An uncontended lock takes few steps of its fiber", () =>
  Effect.gen(function*() {
    const locked = (yield* Dlock.Dlock).withLock(Effect.void, yield* newKey)
    let steps = 0
    yield* Fiber.join(TestEdition.runStepwise(locked, () => {
      steps++
      return false
    }, queueMicrotask))
    // It takes 27 on Effect 4 and 42 on Effect 3. The rest is room for other versions of them.
    assert.isAtMost(steps, process.env["EFFECT"] === "3" ? 50 : 33)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("The process forgets a key when its last lease ends, even if no scope ever closes", () =>
  Effect.gen(function*() {
    const key = yield* newKey
    const isKnown = () => isHeldInProcess({ kind: "lock", key })
    const scope = yield* Scope.make()
    yield* Effect.gen(function*() {
      yield* Scope.provide(Dlock.lock(key, { renew: false, ttl: 100 }), scope)
      yield* (yield* Dlock.semaphore(key)).withPermits(1)(Effect.void)
      assert.isTrue(isKnown())
      // This waits for the expiry, and merges the leases of its keys.
      const merged = yield* Effect.forkChild(Dlock.withMulti(Effect.sync(isKnown), [key, `${key}/2`]))
      yield* TestClock.adjust(1_000)
      assert.isTrue(yield* Fiber.join(merged))
      assert.isFalse(isKnown())
      yield* Scope.provide(Dlock.lock(key), scope)
    }).pipe(Effect.provide(Dlock.layerMemory))
    assert.isFalse(isKnown())
  }))

it.effect("Locks that other fibers took for a scope leave nothing in its context after their release", () =>
  Effect.gen(function*() {
    const key = yield* newKey
    for (let i = 0; i < 100; i++) yield* (yield* Effect.timeout(Dlock.lock(key), "1 hour")).release
    const services = [...Edition.servicesOf(Edition.contextOf(yield* currentFiber))]
    assert.isBelow(services.flatMap(([name, value]) => name.startsWith("effect-dlock/") ? value : []).length, 10)
  }).pipe(Effect.provide(Dlock.layerMemory)))
