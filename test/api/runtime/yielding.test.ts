/** A fiber can yield before any step of a call, and anything can happen while it is paused. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import { isHeldInProcess } from "../../../src/internal/lease/heldKeys.js"
import type { LeaseKind } from "../../../src/internal/port/key.js"
import { newKey, untilFree } from "../../support/processes.js"

type Call = (
  dlock: Dlock.Service,
  key: string,
  body: Effect.Effect<void>
) => Effect.Effect<unknown, unknown, Scope.Scope>

const guarded: ReadonlyArray<readonly [string, LeaseKind, Call]> = [
  ["withLock", "lock", (dlock, key, body) => dlock.withLock(body, key)],
  ["a traced withLock", "lock", (dlock, key, body) => dlock.withLock(body, key).pipe(TestEdition.traced(() => {}))],
  ["a background release", "lock", (dlock, key, body) => dlock.withLock(body, key, { awaitRelease: false })],
  ["withLockIfAvailable", "lock", (dlock, key, body) => dlock.withLockIfAvailable(body, key)],
  ["withMulti", "lock", (dlock, key, body) => dlock.withMulti(body, [key, `${key}/2`])],
  [
    "withPermits",
    "semaphore",
    (dlock, key, body) => Effect.flatMap(dlock.semaphore(key), (s) => s.withPermits(1)(body))
  ],
  [
    "withWrite",
    "readWriteLock",
    (dlock, key, body) => Effect.flatMap(dlock.readWriteLock(key), (l) => l.withWrite(body))
  ]
]

const others: typeof guarded = [
  ["lock", "lock", (dlock, key) => dlock.lock(key)],
  ["once", "lock", (dlock, key) => dlock.once(key)],
  ["multi", "lock", (dlock, key) => dlock.multi([key, `${key}/2`])],
  ["singleton", "lock", (dlock, key, body) => dlock.singleton(key, body)]
]

/** Runs the call in a scope, and pauses it for `disturb` before one step. Undefined if it has fewer steps. */
const disturbedAt = (step: number, call: ReturnType<Call>, disturb: (fiber: Edition.AnyFiber) => unknown) =>
  Effect.scoped(Effect.flatMap(Effect.scope, (scope) => {
    let steps = 0
    let pause: Promise<unknown> = Promise.resolve()
    const yields = () => {
      if (++steps === step) pause = pause.then(() => disturb(fiber))
      return steps === step
    }
    const fiber = TestEdition.runStepwise(Scope.provide(call, scope), yields, (task) => void pause.then(task))
    return Effect.map(Fiber.await(fiber), (exit) => steps < step ? undefined : exit)
  }))

describe("at every step of a call", () => {
  for (const [name, kind, call] of [...guarded, ...others]) {
    it.effect(`An interruption of ${name} leaves no lease behind`, () =>
      Effect.gen(function*() {
        const [dlock, key] = [yield* Dlock.Dlock, yield* newKey]
        let step = 0
        while (yield* disturbedAt(++step, call(dlock, key, Effect.void), Edition.interrupt)) {
          assert.isFalse(isHeldInProcess({ kind, key }), `step ${step}`)
          yield* untilFree(dlock, key, kind)
        }
        assert.isAbove(step, 10)
      }).pipe(Effect.provide(Dlock.layerMemory)))
  }

  for (const [name, kind, call] of guarded) {
    it.effect(`G2: A loss during ${name} never leaves its caller interrupted`, () =>
      Effect.gen(function*() {
        const [dlock, key] = [yield* Dlock.Dlock, yield* newKey]
        const noticed = Effect.repeat(Effect.yieldNow, { while: () => isHeldInProcess({ kind, key }) })
        const revoke = () => Effect.runPromise(Effect.andThen(dlock.forceRelease(key, kind), noticed))
        let losses = 0
        for (let step = 1;; step++) {
          const exit = yield* disturbedAt(step, TestEdition.silent(call(dlock, key, Effect.yieldNow)), revoke)
          if (exit === undefined) break
          assert.isFalse(Exit.hasInterrupts(exit), `step ${step}`)
          assert.isFalse(isHeldInProcess({ kind, key }), `step ${step}`)
          yield* untilFree(dlock, key, kind)
          if (Exit.isSuccess(exit)) continue
          assert.deepInclude(Edition.errorsIn(exit.cause)[0], { _tag: "LockLostError" })
          losses++
        }
        assert.isAbove(losses, 0)
      }).pipe(Effect.provide(Dlock.layerMemory)))
  }
})
