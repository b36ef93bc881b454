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
