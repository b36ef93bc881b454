/** Builds the work of a contender from a function that acquires a lock, or reads through a cache. */
import type * as EffectModule from "effect/Effect"
import { setTimeout as sleep } from "node:timers/promises"
import { monotonicMicros } from "../../test/support/workers.js"
import type { Contention, Cycles, Products, Reads } from "../contender.js"

export const indices = (count: number): ReadonlyArray<number> => Array.from({ length: count }, (_, i) => i)

/** Resolves with a function that releases the lock. */
type Take<Key = string> = (key: Key) => Promise<() => unknown>

const loop = async <Key>(take: Take<Key>, nextKey: () => Key, { again, body }: Cycles): Promise<void> => {
  do {
    const release = await take(nextKey())
    body()
    await release()
  } while (again())
}

export const cycles = (take: Take) => (work: Cycles): Promise<unknown> =>
  Promise.all(work.keys.map((key) => loop(take, () => work.nextKey(key), work)))

export const multis = (take: Take<ReadonlyArray<string>>) => (work: Cycles): Promise<void> =>
  loop(take, () => work.keys, work)

export const contentions =
  (take: Take) => ({ again, holdMillis, key, record, waiters }: Contention): Promise<unknown> =>
    Promise.all(
      indices(waiters).map(async (waiter) => {
        do {
          const askedAt = monotonicMicros()
          const release = await take(key)
          const enteredAt = monotonicMicros()
          if (holdMillis > 0) await sleep(holdMillis)
          record({ waiter, fence: undefined, askedAt, enteredAt, leftAt: monotonicMicros() })
          await release()
        } while (again())
      })
    )

export const reads =
  (read: (id: string, job: Reads["job"]) => Promise<Products>) =>
  ({ again, callers, job, landed, nextId }: Reads): Promise<unknown> =>
    Promise.all(
      indices(callers).map(async () => {
        do landed(await read(nextId(), job))
        while (again())
      })
    )

/** The copy of Effect that a contender uses. There are two copies. */
type Effects = typeof EffectModule
type Effect<A, R = never> = EffectModule.Effect<A, unknown, R>

const noResult = Symbol("no result")

/**
 * Like a `do … while` loop. `Effect.repeat` would make a step of a schedule for each iteration, and yield.
 *
 * It keeps its last result during the next turn, as `await` does. A large result that is dropped immediately costs the
 * garbage collector much less, which would favor Effect.
 */
export const whilst = <R>(E: Effects, again: () => boolean, effect: () => Effect<unknown, R>): Effect<void, R> =>
  E.suspend(() => {
    let last: unknown = noResult
    return E.whileLoop({
      while: () => last === noResult || again(),
      body: effect,
      step: (result) => {
        last = result
      }
    })
  })

/** Runs the body under the lock. The body gets the fencing token, if there is one. */
export type WithLock<R> = (key: string, body: (fence?: number) => Effect<unknown>) => Effect<unknown, R>

export const effectCycles =
  <R>(E: Effects, withLock: WithLock<R>) => ({ again, body, keys, nextKey }: Cycles): Effect<void, R> =>
    E.forEach(keys, (key) => whilst(E, again, () => withLock(nextKey(key), () => E.sync(body))), {
      concurrency: "unbounded",
      discard: true
    })

export const effectContentions =
  <R>(E: Effects, withLock: WithLock<R>) =>
  ({ again, holdMillis, key, record, waiters }: Contention): Effect<void, R> => {
    const hold = holdMillis > 0 ? E.sleep(holdMillis) : E.void
    const turn = (waiter: number) => {
      const askedAt = monotonicMicros()
      return withLock(key, (fence) => {
        const enteredAt = monotonicMicros()
        return E.map(hold, () => record({ waiter, fence, askedAt, enteredAt, leftAt: monotonicMicros() }))
      })
    }
    return E.forEach(indices(waiters), (waiter) => whilst(E, again, () => turn(waiter)), {
      concurrency: "unbounded",
      discard: true
    })
  }

/**
 * Each caller is a fiber of its own, as each request is that comes to a server. `Effect.forEach` would fork them as
 * children that it watches over, which costs more than ten times what a fiber costs, and all that a fanout does is lost
 * beside it. A caller that fails is missing from the count of outcomes.
 */
export const fiberEach = <R>(
  fork: (effect: Effect<void, R>) => { readonly addObserver: (onEnd: () => void) => void },
  effects: ReadonlyArray<Effect<void, R>>
): Promise<void> =>
  new Promise((resolve) => {
    let running = effects.length
    for (const effect of effects) {
      fork(effect).addObserver(() => {
        if (--running === 0) resolve()
      })
    }
  })
