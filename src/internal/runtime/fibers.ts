/** Starts fibers in the background, and finds the current one. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import { logIfDefect } from "../diagnostics/defects.js"
import { detached } from "./background.js"

/** The fiber that runs the effect. */
export const currentFiber = Effect.withFiber<Edition.AnyFiber>((fiber) => Effect.succeed(fiber))

/**
 * Runs an effect in the background until it ends or the scope closes. It leaves the async context of the current
 * request, unless it is a step of that request (`forCaller`).
 */
export type Fork = (effect: Effect.Effect<void>, options?: { readonly forCaller: boolean }) => void

export const makeFork: Effect.Effect<Fork, never, Scope.Scope> = Effect.map(
  FiberSet.makeRuntime<never>(),
  (run) => (effect, options) => {
    const start = () => void run(Effect.interruptible(Effect.catchCause(effect, logIfDefect)))
    return options?.forCaller ? start() : detached(start)
  }
)

/** Runs the effect after that time, unless the returned function is called before. */
export const startAfter = (start: Edition.Start<never>, millis: number, effect: Effect.Effect<void>): () => void => {
  const timer = start(Effect.delay(effect, millis))
  return () => Edition.interrupt(timer)
}
