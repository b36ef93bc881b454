/** A response that cannot be shared goes to the one caller whose job received it, together with its scope. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import type { HttpOutcome } from "./storedResponse.js"
import { alone } from "./storedResponse.js"

/** A response that is valid while the scope of its job is open. It can close the scope after it was read. */
type Live<A, E> = (close: Effect.Effect<void>) => Effect.Effect<A, E>

/** The result of a job. `live` is set if the response cannot be shared. */
export interface ProducedOutcome<A, E> {
  readonly outcome: HttpOutcome
  readonly live?: Live<A, E>
}

export const notShared = <A, E>(live: Live<A, E>): ProducedOutcome<A, E> => ({ outcome: alone, live })

/** Closes the scope together with `other`. If it closes earlier, `other` forgets it. */
const closeWith = (other: Scope.Scope, scope: Scope.Closeable): Effect.Effect<void> =>
  Effect.suspend(() =>
    !Edition.hasFinalizers(scope) ? Effect.void : Effect.flatMap(Scope.fork(other), (link) =>
      Effect.andThen(
        Scope.addFinalizer(link, Effect.uninterruptible(Scope.close(scope, Exit.void))),
        Scope.addFinalizer(scope, Scope.close(link, Exit.void))
      ))
  )

/** Passes a response that cannot be shared to the one caller whose job received it, if that caller still waits. */
export class UnsharedResponse<A, E> {
  private live: { readonly response: Effect.Effect<A, E>; readonly scope: Scope.Closeable } | undefined
  private hasCallerLeft = false

  /** Runs the job in its own scope, because the scope of its caller can close while other callers wait. */
  job<R>(
    produce: Effect.Effect<ProducedOutcome<A, E>, never, R>
  ): Effect.Effect<HttpOutcome, never, Exclude<R, Scope.Scope>> {
    return Effect.uninterruptibleMask((restore) =>
      Effect.flatMap(
        Scope.make(),
        (scope) =>
          Effect.flatMap(Effect.exit(restore(Scope.provide(produce, scope))), (exit) => {
            const outcome = Exit.map(exit, ({ outcome }) => outcome)
            return Exit.isSuccess(exit) && exit.value.live !== undefined
              ? Effect.andThen(this.put(exit.value.live(Scope.close(scope, Exit.void)), scope), outcome)
              : Effect.andThen(Scope.close(scope, Exit.void), outcome)
          })
      )
    )
  }

  private put(response: Effect.Effect<A, E>, scope: Scope.Closeable): Effect.Effect<void> {
    if (this.hasCallerLeft) return Scope.close(scope, Exit.void)
    const before = this.live
    this.live = { response, scope }
    return before === undefined ? Effect.void : Scope.close(before.scope, Exit.void)
  }

  /** Takes the live response. It stays valid as long as the caller's scope, or without one until it was read. */
  readonly take: Effect.Effect<Option.Option<Effect.Effect<A, E>>> = Effect.uninterruptible(
    Effect.flatMap(Effect.serviceOption(Scope.Scope), (callerScope) => {
      const { live } = this
      if (live === undefined) return Effect.succeedNone
      this.live = undefined
      return Effect.as(
        Option.isSome(callerScope) ? closeWith(callerScope.value, live.scope) : Effect.void,
        Option.some(live.response)
      )
    })
  )

  /** The caller was interrupted, or uses another response. */
  readonly leave: Effect.Effect<void> = Effect.suspend(() => {
    this.hasCallerLeft = true
    const { live } = this
    this.live = undefined
    return live === undefined ? Effect.void : Scope.close(live.scope, Exit.void)
  })
}
