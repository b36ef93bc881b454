/** Small things that Effect does not have. */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"

/** Creates a value at its first use. Imports stay cheap, because few programs use everything. */
export const lazy = <A extends object | string>(make: () => A): () => A => {
  let made: A | undefined
  return () => made ??= make()
}

/**
 * Attaches a value to objects of Effect, under a symbol of its own. A `WeakMap` would do the same, but its entries
 * took a twentieth of the time of a free lock.
 */
export const makeField = <Owner extends object, A>(): {
  readonly get: (owner: Owner) => A | undefined
  readonly set: (owner: Owner, value: A) => void
} => {
  const name: unique symbol = Symbol("effect-dlock")
  return {
    get: (owner: Owner & { [name]?: A }): A | undefined => owner[name],
    set: (owner: Owner & { [name]?: A }, value: A): void => {
      owner[name] = value
    }
  }
}

/** The fiber that runs the effect. */
export const currentFiber = Effect.withFiber<Edition.AnyFiber>((fiber) => Effect.succeed(fiber))

/** Runs an effect in the background until it ends or the scope closes. */
export type Fork = (effect: Effect.Effect<void>) => void

export const makeFork: Effect.Effect<Fork, never, Scope.Scope> = Effect.map(
  FiberSet.makeRuntime<never>(),
  (run) => (effect) => void run(Effect.interruptible(effect))
)

/** `None` if the text is not JSON. */
export const parseJson = Option.liftThrowable((text: string): unknown => JSON.parse(text))
