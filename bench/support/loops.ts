/** Builds the work of a contender from a function that acquires a lock. */
import type * as EffectModule from "effect/Effect"
import type * as Scope from "effect/Scope"
import { setTimeout as sleep } from "node:timers/promises"
import { monotonicMicros } from "../../test/support/workers.js"
import type { Contention, Cycles, Multi, Session } from "../contender.js"

const indices = (count: number): ReadonlyArray<number> => Array.from({ length: count }, (_, i) => i)

/** Resolves with a function that releases the lock. */
export type Take = (key: string, waiter: number) => Promise<() => unknown>

export const cycles = (take: Take) => ({ body, keys, times }: Cycles): Promise<unknown> =>
  Promise.all(keys.map(async (key, waiter) => {
    for (let i = 0; i < times; i++) {
      const release = await take(key, waiter)
      body()
      await release()
    }
  }))

export const multis =
  (take: (keys: ReadonlyArray<string>) => Promise<() => unknown>) =>
  async ({ body, keys, times }: Multi): Promise<void> => {
    for (let i = 0; i < times; i++) {
      const release = await take(keys)
      body()
      await release()
    }
  }

export const contentions =
  (take: Take) => ({ again, holdMillis, key, record, waiters }: Contention): Promise<unknown> =>
    Promise.all(
      indices(waiters).map(async (waiter) => {
        do {
          const askedAt = monotonicMicros()
          const release = await take(key, waiter)
          const enteredAt = monotonicMicros()
          if (holdMillis > 0) await sleep(holdMillis)
          record({ waiter, fence: undefined, askedAt, enteredAt, leftAt: monotonicMicros() })
          await release()
        } while (again())
      })
    )

/** The copy of Effect that a contender uses. There are two copies. */
export type Effects = typeof EffectModule
type Effect<A, R = never> = EffectModule.Effect<A, unknown, R>

/** Like a `do … while` loop. `Effect.repeat` would make a step of a schedule for each iteration, and yield. */
const whilst = <R>(E: Effects, again: () => boolean, effect: Effect<unknown, R>): Effect<void, R> =>
  E.suspend(() => {
    let isFirst = true
    return E.whileLoop({
      while: () => isFirst || again(),
      body: () => effect,
      step: () => {
        isFirst = false
      }
    })
  })

export const repeated = <R>(E: Effects, count: number, effect: Effect<unknown, R>): Effect<void, R> =>
  E.suspend(() => {
    let done = 0
    return whilst(E, () => ++done < count, effect)
  })

export const effectCycles =
  <R>(E: Effects, take: (key: string) => Effect<unknown, R | Scope.Scope>) =>
  ({ body, keys, times }: Cycles): Effect<unknown, Exclude<R, Scope.Scope>> =>
    E.forEach(keys, (key) => repeated(E, times, E.scoped(E.map(take(key), body))), {
      concurrency: "unbounded",
      discard: true
    })

export const effectMultis = <R>(
  E: Effects,
  take: (keys: ReadonlyArray<string>) => Effect<unknown, R | Scope.Scope>
) =>
({ body, keys, times }: Multi): Effect<unknown, Exclude<R, Scope.Scope>> =>
  repeated(E, times, E.scoped(E.map(take(keys), body)))

export const effectContentions = <R>(
  E: Effects,
  take: (key: string) => Effect<{ readonly fence: number | undefined }, R | Scope.Scope>
) =>
({ again, holdMillis, key, record, waiters }: Contention): Effect<unknown, Exclude<R, Scope.Scope>> => {
  const hold = holdMillis > 0 ? E.sleep(holdMillis) : E.void
  const turn = (waiter: number) =>
    E.suspend(() => {
      const askedAt = monotonicMicros()
      return E.scoped(E.flatMap(take(key), ({ fence }) => {
        const enteredAt = monotonicMicros()
        return E.map(hold, () => record({ waiter, fence, askedAt, enteredAt, leftAt: monotonicMicros() }))
      }))
    })
  return E.forEach(indices(waiters), (waiter) => whilst(E, again, turn(waiter)), {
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

/** Resolves with the outcome of the flight of the id. */
export type Ask = (id: string, job: () => Promise<string>) => Promise<string>

/** Callers that ask during a flight of the id share its promise. */
export const sharing = (fly: Ask): Ask => {
  const flights = new Map<string, Promise<string>>()
  return (id, job) => {
    const flight = flights.get(id) ?? fly(id, job).finally(() => flights.delete(id))
    flights.set(id, flight)
    return flight
  }
}

/** Each caller is a promise. */
export const flown = (ask: Ask): NonNullable<Session["fanout"]> => ({ callers, ids, job, landed }) =>
  Promise.all(ids.flatMap((id) => Array.from({ length: callers }, () => ask(id, () => job(id)).then(landed))))

/** Each caller is a fiber. */
export const effectFlown = (E: Effects, ask: Ask): NonNullable<Session["fanout"]> => ({ callers, ids, job, landed }) =>
  fiberEach(
    E.runFork,
    ids.flatMap((id) => Array.from({ length: callers }, () => E.map(E.promise(() => ask(id, () => job(id))), landed)))
  )
