/** Judges the default grace (R42, restart grace) in any topology. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Dlock } from "../../../src/index.js"
import { mayBeLost } from "../../support/mayBeLost.js"

/** The default grace lasts for one `ttl`, which must be longer than a failover takes. */
export const options = { ttl: 3_000, commandTimeout: 2_000 }

/** In a cluster, the first primary has it. */
export const key = "b"

export const use = (dlock: Dlock.Service) => dlock.withLock(Effect.void, key)

/** Repeats a call while the server cannot be reached. */
export const onceUp = <A, E extends { readonly _tag: string }, R>(call: Effect.Effect<A, E, R>) =>
  Effect.retry(call, { times: 1_000, while: ({ _tag }) => _tag === "BackendError" })

/** The incident must lose the holder's grant. It returns the process that wants the lock next. */
export const assertNoSecondHolder = (
  holder: Dlock.Service,
  incident: Effect.Effect<Dlock.Service, unknown, Scope.Scope>
) =>
  Effect.gen(function*() {
    const held = yield* mayBeLost(holder.lock(key))
    const renewableAt = performance.now()
    const contender = yield* incident
    const next = yield* onceUp(contender.lock(key))
    assert.isAtLeast(performance.now() - renewableAt, options.ttl)
    assert.strictEqual((yield* Effect.flip(held.check))._tag, "LockLostError")
    assert.isAbove(next.fencingToken, held.fencingToken)
  })

/** With this `ttl`, a grace would outlast each call of `assertNoGrace`. */
export const longGrace = { ttl: 30_000, commandTimeout: 5_000 }

/** Takes a free lock in each way of waiting. */
export const assertNoGrace = (dlock: Dlock.Service, key: string) =>
  Effect.gen(function*() {
    const calls = [
      Effect.scoped(dlock.once(`${key}1`)),
      dlock.withLock(Effect.void, `${key}2`),
      dlock.withLock(Effect.void, `${key}3`, { wait: 0 })
    ]
    yield* Effect.timeout(Effect.all(calls, { concurrency: "unbounded" }), "10 seconds")
    assert.notProperty(yield* dlock.inspect(`${key}1`), "grace")
  })
