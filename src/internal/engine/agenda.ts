/** Decides when leases and flights need attention, with one timer for all of them. */
import * as Edition from "#edition"
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import { detached } from "../background.js"
import * as Timing from "./limits.js"

/**
 * Sleeps until the earliest of many times, instead of using a timer for each.
 *
 * `onRing` handles what is due and returns when it wants to run next. `notLaterThan` moves that time forward. It costs
 * little if the alarm rings early enough anyway, which is the usual case.
 *
 * Invariants: outside of `onRing`, one fiber sleeps until `ringsAt`, or none if that is `Infinity`. `onRing` never runs
 * inside itself or inside `notLaterThan`, because its callers are in the middle of a step.
 */
export interface Alarm {
  /** By the clock of `monotonic`, in milliseconds. */
  readonly notLaterThan: (at: number) => void
}

/** The longest time that a timer can count: 24.8 days. */
const timerMillisMax = 2 ** 31 - 1

/** Milliseconds of a clock that never jumps. Deadlines never use the wall clock, because that can jump (R23). */
export const monotonic = (clock: Clock.Clock): number => Edition.monotonicMillis(clock)

/** Sleeps for any time. In Effect 3, an `Effect.sleep` that is longer than a timer never ends. */
export const sleep = (millis: number): Effect.Effect<void> =>
  millis > timerMillisMax
    ? Effect.andThen(Effect.sleep(timerMillisMax), Effect.suspend(() => sleep(millis - timerMillisMax)))
    : Effect.sleep(millis)

export const makeAlarm = (onRing: () => number): Effect.Effect<Alarm, never, Scope.Scope> =>
  Effect.gen(function*() {
    const clock = yield* Effect.clockWith(Effect.succeed)
    const run = yield* Effect.interruptible(FiberSet.makeRuntime())
    const startSleeper = () => run(sleepThenRing)
    let ringsAt = Infinity
    let sleeper: Fiber.Fiber<void> | undefined
    let isRinging = false

    const notLaterThan = (at: number): void => {
      if (at >= ringsAt) return
      ringsAt = at
      // `onRing` can move the time for each of its steps, so the next fiber starts after the last one.
      if (isRinging) return
      if (sleeper !== undefined) Edition.interrupt(sleeper)
      sleeper = detached(startSleeper)
    }

    const sleepThenRing = Effect.suspend(() => {
      const millis = ringsAt - monotonic(clock)
      // The caller of `notLaterThan` is in the middle of a step, so `onRing` runs in the next turn.
      if (millis <= 0) return Effect.andThen(Effect.yieldNow, ring)
      // A timer counts whole milliseconds, and not too many of them.
      return Effect.andThen(clock.sleep(Duration.millis(Math.min(timerMillisMax, Math.ceil(millis)))), ring)
    })

    const ring = Effect.sync(() => {
      ringsAt = Infinity
      isRinging = true
      try {
        notLaterThan(onRing())
      } finally {
        isRinging = false
        sleeper = ringsAt < Infinity ? detached(startSleeper) : undefined
      }
    })

    return { notLaterThan }
  })

/** A binary heap, ordered by `wakeAt`. Each item knows its place, so moving and removing it takes O(log n). */
export interface Waking {
  /** When the item needs attention. Change it only through `set`. */
  wakeAt: number
  /** The place in the heap, or -1. */
  place: number
}

export interface Heap<A extends Waking> {
  readonly peek: () => A | undefined
  /** Adds or moves an item. `Infinity` removes it. */
  readonly set: (item: A, wakeAt: number) => void
}

export const makeHeap = <A extends Waking>(): Heap<A> => {
  const items: Array<A> = []

  const put = (item: A, place: number): void => {
    items[place] = item
    item.place = place
  }
  const up = (item: A, from: number): number => {
    let place = from
    while (place > 0) {
      const parent = items[(place - 1) >> 1]
      if (parent === undefined || parent.wakeAt <= item.wakeAt) break
      const parentPlace = parent.place
      put(parent, place)
      place = parentPlace
    }
    return place
  }
  const down = (item: A, from: number): number => {
    let place = from
    for (;;) {
      const left = items[2 * place + 1]
      const right = items[2 * place + 2]
      const child = right !== undefined && left !== undefined && right.wakeAt < left.wakeAt ? right : left
      if (child === undefined || child.wakeAt >= item.wakeAt) return place
      const childPlace = child.place
      put(child, place)
      place = childPlace
    }
  }
  const sift = (item: A, place: number): void => {
    put(item, place)
    put(item, down(item, up(item, place)))
  }
  const remove = (item: A): void => {
    const place = item.place
    const last = items.pop()
    item.place = -1
    if (last !== undefined && last !== item) sift(last, place)
  }

  return {
    peek: () => items[0],
    set: (item, wakeAt) => {
      item.wakeAt = wakeAt
      if (wakeAt === Infinity) {
        if (item.place >= 0) remove(item)
      } else {
        sift(item, item.place >= 0 ? item.place : items.length)
      }
    }
  }
}

/**
 * Checks that messages still arrive while a waiter depends on them.
 *
 * Invariant: while a caller waits, the next check is at most `probeEveryMillis` away. The first waiter after a quiet
 * time is not checked for a moment, because most waiters get their message before that. This happens only once in a
 * row: many short waits without a message are typical of a dead subscriber.
 */
export class Prober {
  waiting = 0
  at = 0
  spared = false

  constructor(readonly probe: () => void) {}

  /** Adds to the number of waiters. Returns the latest time for the next `ring`. */
  moved(more: number, now: number): number {
    const wasQuiet = this.waiting === 0
    this.waiting += more
    if (!wasQuiet || more <= 0) return Infinity
    if (this.at <= now && !this.spared) {
      this.at = now + Timing.probeAfterMillis
      this.spared = true
    }
    return this.at
  }

  /** Returns the time for the next `ring`. */
  ring(now: number): number {
    if (this.waiting === 0) return Infinity
    if (now >= this.at) {
      this.at = now + Timing.probeEveryMillis
      this.spared = false
      this.probe()
    }
    return this.at
  }
}
