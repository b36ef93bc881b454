import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"

/** Acquires for a scope that the test is not in, and that never closes. So a loss neither stops nor fails the test. */
export const heldAside = <A, E>(acquire: Effect.Effect<A, E, Scope.Scope>): Effect.Effect<A, E> =>
  Effect.flatMap(Scope.make(), (scope) => Scope.provide(acquire, scope))

export const closeWithLoss = (scope: Scope.Closeable): Effect.Effect<void> =>
  Effect.match(Scope.close(scope, Exit.void), {
    onSuccess: () => assert.fail("The scope has not failed"),
    onFailure: (error: unknown) => assert.instanceOf(error, Dlock.LockLostError)
  })
