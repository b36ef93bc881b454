import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"

interface SharedResource<A, E> {
  readonly scope: Scope.Closeable
  readonly made: Deferred.Deferred<A, E>
  users: number
}

/**
 * One service for layers that share their connections, however often a graph contains the layer. Effect's `RcMap` would
 * need a scope that outlives all graphs, and would compare connections by their contents.
 */
export class Sharing<A, E> {
  readonly #shared = new WeakMap<object, Map<object, SharedResource<A, E>>>()

  /** The first user builds the resource, and the last one closes it. */
  of(key: object, other: object, make: Effect.Effect<A, E, Scope.Scope>): Effect.Effect<A, E, Scope.Scope> {
    return Effect.uninterruptibleMask((restore) =>
      Effect.flatMap(Scope.make(), (scope) => {
        const all = this.#shared.getOrInsert(key, new Map())
        const found = all.get(other)
        const shared = found ?? { scope, made: Deferred.makeUnsafe<A, E>(), users: 0 }
        all.set(other, shared)
        shared.users++
        const leave = Effect.suspend(() => {
          if (--shared.users > 0) return Effect.void
          all.delete(other)
          return Scope.close(shared.scope, Exit.void)
        })
        const begin = found === undefined
          ? Deferred.into(restore(Scope.provide(make, shared.scope)), shared.made)
          : Effect.void
        // On Effect 3, `Effect.addFinalizer` would hide the locks that the closing fiber has inherited.
        return Effect.flatMap(Effect.scope, (own) => Scope.addFinalizer(own, leave)).pipe(
          Effect.andThen(begin),
          Effect.andThen(restore(Deferred.await(shared.made)))
        )
      })
    )
  }
}
