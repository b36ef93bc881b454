import { assert, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { Dlock } from "effect-dlock"
import { TestClock } from "effect/testing"
import { charge } from "./shop.ts"

it.effect("a charge gives up after 5 seconds in the queue", () =>
  Effect.gen(function*() {
    // Hold the lock in a separate fiber, because locks are not re-entrant.
    yield* Effect.forkChild(Dlock.withLock(Effect.never, "customer:42"), { startImmediately: true })
    const waiting = yield* Effect.forkChild(Effect.flip(charge("42")))
    yield* TestClock.adjust("5 seconds")
    assert.strictEqual((yield* Fiber.join(waiting))._tag, "LockAcquisitionError")
  }).pipe(Effect.provide(Dlock.layerMemory)))
