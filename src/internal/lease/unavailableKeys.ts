/**
 * The keys that stay unavailable after their leave, because of a reservation or a lock delay. Their waiters expect the
 * later end of the lease, so this process settles each key when it becomes free. One timer serves all of them.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { makeAlarm } from "../timing/alarm.js"
import { monotonic } from "../timing/clock.js"
import type { Scheduled } from "../timing/heap.js"
import { makeHeap } from "../timing/heap.js"

/**
 * How many such leaves to remember. The oldest are forgotten, because a leave matters only at first: waiters learn the
 * real end with their next heartbeat, and Redis itself ends a reservation for any later `askRelease`.
 */
export const unavailableMax = 10_000

export interface UnavailableKeys<Keys> {
  /** The keys become free in `millis`. */
  readonly add: (keys: Keys, millis: number) => void
}

interface Entry<Keys> extends Scheduled {
  readonly keys: Keys
}

export const makeUnavailableKeys = <Keys>(
  onFree: (keys: Keys) => void
): Effect.Effect<UnavailableKeys<Keys>, never, Scope.Scope> =>
  Effect.gen(function*() {
    const clock = yield* Effect.clockWith(Effect.succeed)
    const byEnd = makeHeap<Entry<Keys>>()
    const byAge = new Set<Entry<Keys>>()
    const remove = (entry: Entry<Keys>): void => {
      byEnd.set(entry, Infinity)
      byAge.delete(entry)
    }
    const alarm = yield* makeAlarm(() => {
      const now = monotonic(clock)
      for (let entry = byEnd.peek(); entry && entry.wakeAt <= now; entry = byEnd.peek()) {
        remove(entry)
        onFree(entry.keys)
      }
      return byEnd.peek()?.wakeAt ?? Infinity
    })
    return {
      add: (keys, millis) => {
        const [oldest] = byAge
        if (oldest !== undefined && byAge.size === unavailableMax) remove(oldest)
        const entry = { keys, wakeAt: Infinity, index: -1 }
        byAge.add(entry)
        byEnd.set(entry, monotonic(clock) + millis)
        alarm.notLaterThan(entry.wakeAt)
      }
    }
  })
