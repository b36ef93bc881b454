/** Small utilities that Effect does not have. */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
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

/**
 * A map for entries that come and go by the thousand. V8 replaces the table of a `Map` as it changes, and the former
 * table refers to the next one. Once a table has grown old, it keeps all later ones alive, and their entries with them,
 * until the next full collection. So this starts a new `Map` now and then. A loop that is under way continues on the
 * former one, and can meet entries that were deleted since.
 */
export class BusyMap<K, V> {
  private map = new Map<K, V>()
  private deleted = 0

  get size(): number {
    return this.map.size
  }

  get(key: K): V | undefined {
    return this.map.get(key)
  }

  has(key: K): boolean {
    return this.map.has(key)
  }

  set(key: K, value: V): void {
    this.map.set(key, value)
  }

  delete(key: K): void {
    if (!this.map.delete(key) || ++this.deleted < 16 * this.map.size + 1_024) return
    this.map = new Map(this.map)
    this.deleted = 0
  }

  values(): Iterable<V> {
    return this.map.values()
  }

  [Symbol.iterator](): Iterator<[K, V]> {
    return this.map.entries()
  }
}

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
    const start = () => void run(Effect.interruptible(effect))
    return options?.forCaller ? start() : detached(start)
  }
)

/** `None` if the text is not JSON. */
export const parseJson = Option.liftThrowable((text: string): unknown => JSON.parse(text))
