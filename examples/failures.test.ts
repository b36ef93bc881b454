import { assert, it } from "@effect/vitest"
import { Effect, Fiber, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { TestClock } from "effect/testing"
import { charge } from "./shop.ts"

it.effect("a charge stops when its lock is lost", () =>
  Effect.gen(function*() {
    const charging = yield* Effect.forkChild(Effect.flip(charge("42")))
    yield* TestClock.adjust("100 millis")
    yield* Dlock.forceRelease("customer:42")
    assert.strictEqual((yield* Fiber.join(charging))._tag, "LockLostError")
  }).pipe(Effect.provide(Dlock.layerMemory)))

/** Provides a `Dlock` whose own layer has already closed. Locks and jobs fail as if Redis were unreachable. */
const layerDown = Layer.effect(Dlock.Dlock, Effect.provide(Dlock.Dlock, Layer.fresh(Dlock.layerMemory)))

it.effect("a charge fails while Redis is down", () =>
  Effect.gen(function*() {
    assert.strictEqual((yield* Effect.flip(charge("42")))._tag, "BackendError")
  }).pipe(Effect.provide(layerDown)))
