/** Small utilities that Effect does not have. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import { logIfDefect } from "../diagnostics/defects.js"
import { detached } from "./background.js"

/** Creates a value at its first use. Imports stay cheap, because few programs use everything. */
export const lazy = <A extends object | string>(make: () => A): () => A => {
  let made: A | undefined
  return () => made ??= make()
}

/** Groups items in their order. Node 20 lacks `Map.groupBy`. */
export const groupBy = <A, K>(items: Iterable<A>, keyOf: (item: A) => K): Map<K, Array<A>> => {
  const groups = new Map<K, Array<A>>()
  for (const item of items) {
    const key = keyOf(item)
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [item])
    else group.push(item)
  }
  return groups
}

/** Leaves out the options that are `undefined`, so that they do not override a default in a spread. */
export const withoutUndefined = <O extends object>(options: O | undefined): Partial<O> =>
  // SAFETY: these are some of the entries of O.
  Object.fromEntries(Object.entries(options ?? {}).filter(([, value]) => value !== undefined)) as Partial<O>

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

/** `None` if the text is not JSON. */
export const parseJson = Option.liftThrowable((text: string): unknown => JSON.parse(text))
