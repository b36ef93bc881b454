/** On a version of Effect whose internals have changed, locks still work, and one warning says what differs. */
import type * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { vi } from "vitest"
import { Dlock } from "../../../src/index.js"

// What these functions do when the fields that they use were renamed.
vi.mock("#edition", async (original) => {
  const edition = await original<typeof Edition>()
  const { void: nothing } = await import("effect/Effect")
  const Internals: typeof Edition.Internals = {
    ...edition.Internals,
    interrupterOf: (fiber) => ({ ...edition.Internals.interrupterOf(fiber), withdraw: nothing }),
    adaptContexts: () => {},
    beforeNextStep: () => true
  }
  return { ...edition, Internals }
})

const warningsOf = (effect: Effect.Effect<unknown, unknown, Dlock.Dlock>) =>
  Effect.suspend(() => {
    const warnings: Array<string> = []
    return Effect.andThen(effect, effect).pipe(
      Effect.provide(Dlock.layerMemory),
      TestEdition.loggedTo(({ message }) => warnings.push(String(message))),
      Effect.as(warnings)
    )
  })

it.live("If an interruption cannot be withdrawn, a lost lock still stops its effect and fails the call", () =>
  Effect.gen(function*() {
    const warnings = yield* warningsOf(Effect.gen(function*() {
      assert.strictEqual(yield* Dlock.withLock(Effect.as(Dlock.assertHeld("k"), 1), "k"), 1)
      let isStopped = false
      const body = Effect.andThen(Dlock.forceRelease("k"), Effect.never).pipe(
        Effect.ensuring(Effect.sync(() => isStopped = true))
      )
      assert.deepInclude(yield* Effect.flip(Dlock.withLock(body, "k")), { _tag: "LockLostError", reason: "Revoked" })
      assert.isTrue(isStopped)
    }))
    assert.lengthOf(warnings, 1)
    assert.include(warnings[0], "runs in a fiber of its own")
  }))

it.live("If contexts cannot be adapted, a scoped lock is still found in its own scope", () =>
  Effect.gen(function*() {
    const warnings = yield* warningsOf(Effect.scoped(Effect.gen(function*() {
      yield* Effect.withSpan(Dlock.lock("k"), "take")
      yield* Dlock.assertHeld("k")
      assert.deepInclude(yield* Effect.flip(Dlock.lock("k")), { reason: "Reentrant" })
    })))
    assert.lengthOf(warnings, 1)
    assert.include(warnings[0], "can miss a scoped lock")
  }))

it.live("If the end of an uninterruptible region cannot be observed, a job without callers is still interrupted", () =>
  Effect.gen(function*() {
    const warnings = yield* warningsOf(Effect.gen(function*() {
      const stopped = yield* Deferred.make<void>()
      const job = Effect.onInterrupt(Effect.never, () => Deferred.succeed(stopped, undefined))
      yield* Effect.timeoutOption(Dlock.fanout("id", job, { keep: "1 minute" }), 1)
      yield* Deferred.await(stopped)
    }))
    assert.lengthOf(warnings, 1)
    assert.include(warnings[0], "is not cached")
  }))

it.live("R83: If an interruption cannot be withdrawn, a lost scoped lock interrupts its holder for good", () =>
  Effect.gen(function*() {
    const steps: Array<string> = []
    const note = (step: string) => Effect.sync(() => steps.push(step))
    const work = Effect.onInterrupt(Effect.andThen(Dlock.forceRelease("k"), Effect.never), () => note("stops"))
    const holder = Effect.andThen(Effect.exit(Effect.scoped(Effect.andThen(Dlock.once("k"), work))), note("goes on"))
    yield* warningsOf(Effect.flatMap(Effect.forkChild(holder), Fiber.await))
    assert.deepStrictEqual(steps, ["stops", "stops"])
  }))
