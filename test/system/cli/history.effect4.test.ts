/** How `dlock board` judges the end of a holder when its readings are seconds apart. */
import { assert, it } from "@effect/vitest"
import type { Lock } from "effect-dlock"
import { Dlock } from "effect-dlock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type { Tracks } from "../../../cli/board/history.js"
import { observe } from "../../../cli/board/history.js"
import type { Inspection } from "../../../cli/shared/view.js"

/** Reads every `gap` seconds until the only holder has ended, and tells how. */
const endOf = <E, R>(gap: number, read: (now: number) => Effect.Effect<ReadonlyArray<Inspection>, E, R>) =>
  Effect.gen(function*() {
    let tracks: Tracks = new Map()
    for (let now = 0;; now += gap * 1000) {
      tracks = observe(tracks, yield* read(now), { now, previous: now - gap * 1000, isAfterOutage: false })
      const how = tracks.get("lock k")?.state.holdings[0]?.end?.how
      if (how !== undefined) return how
    }
  })

it.effect("A job that outlasts its `hold` and ends normally is not lost", () =>
  Effect.gen(function*() {
    for (const [ttl, work] of [[10, 61], [10, 72], [3, 90]] as const) {
      for (const gap of [1, 4, 8, 11, 15]) {
        const options = { ttl: ttl * 1000, hold: 60_000 }
        yield* Effect.forkChild(Dlock.singleton("k", Effect.sleep(work * 1000), options))
        const read = () => Effect.andThen(TestClock.adjust(gap * 1000), Stream.runCollect(Dlock.list()))
        assert.notStrictEqual(yield* endOf(gap, read), "lost", `ttl ${ttl}, work ${work}, gap ${gap}`)
      }
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("A job that ends near the end of its lease is not lost if the board has slept meanwhile", () =>
  Effect.gen(function*() {
    const jobs: ReadonlyArray<Effect.Effect<unknown, unknown, Dlock.Dlock>> = [
      Dlock.withLock(Effect.sleep(8_000), "k", { ttl: 10_000, renew: false }),
      Dlock.singleton("k", Effect.sleep(13_000), { ttl: 3_000, hold: 10_000 })
    ]
    for (const job of jobs) {
      yield* Effect.forkChild(job)
      let [tracks, previous]: [Tracks, number] = [new Map(), 0]
      for (const now of [100, 6_800, 18_800]) {
        yield* TestClock.adjust(now - previous)
        tracks = observe(tracks, yield* Stream.runCollect(Dlock.list()), { now, previous, isAfterOutage: false })
        previous = now
      }
      assert.strictEqual(tracks.get("lock k")?.state.holdings[0]?.end?.how, "unknown")
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))

/** What Redis lists of a holder that renews after each third of its ttl, until it is killed. All in seconds. */
const killed = (ttl: number, hold: number, killedAt: number) => (now: number): ReadonlyArray<Inspection> => {
  const renewedAt = Math.floor(Math.min(now / 1000, killedAt) / (ttl / 3)) * (ttl / 3)
  const remaining = Duration.millis(Math.max(hold, renewedAt + ttl) * 1000 - now)
  const times = { heldFor: Duration.millis(now), remaining, lockDelay: Duration.zero }
  const holders = [{ ...times, fencingToken: 1, isKept: false, metadata: "", permits: 1, of: 1 }]
  const lock = { key: "k", kind: "lock", permits: 1, used: 1, waiting: 0, lastFencingToken: 1, holders } as const
  return Duration.isPositive(remaining) ? [lock] : []
}

it.effect("A killed holder is lost if the board has seen it renew, with or without a `hold`", () =>
  Effect.gen(function*() {
    for (const [ttl, gap] of [[3, 1], [10, 3], [30, 4], [30, 9]] as const) {
      for (const hold of [0, 60]) {
        for (let killedAt = hold + ttl + gap; killedAt < 160; killedAt += 7) {
          const read = (now: number) => Effect.succeed(killed(ttl, hold, killedAt)(now))
          assert.strictEqual(yield* endOf(gap, read), "lost", `ttl ${ttl}, hold ${hold}, killed at ${killedAt}`)
        }
      }
    }
  }))

it.effect("The end of a killed holder is unknown if the board has not seen it renew", () =>
  Effect.gen(function*() {
    assert.strictEqual(yield* endOf(1, (now) => Effect.succeed(killed(10, 60, 20)(now))), "unknown")
  }))

it.effect("A job that ends within 2 s of the end of a `hold`, an `extend` or an unrenewed lease is not lost", () =>
  Effect.gen(function*() {
    const extended = (work: number, options: Lock.Options) =>
      Effect.scoped(Effect.gen(function*() {
        const lock = yield* Dlock.lock("k", options)
        yield* Effect.sleep(2_000)
        yield* lock.extend(6_000)
        yield* Effect.sleep(work - 2_000)
      }))
    for (const gap of [0.3, 1, 1.6]) {
      for (let work = 6_000; work < 8_000; work += 150) {
        const jobs: Record<string, Effect.Effect<unknown, unknown, Dlock.Dlock>> = {
          hold: Dlock.singleton("k", Effect.sleep(work), { ttl: 1_500, hold: 8_000 }),
          unrenewed: Dlock.withLock(Effect.sleep(work), "k", { ttl: 8_000, renew: false }),
          extended: extended(work, { ttl: 1_500 }),
          extendedOnly: extended(work, { ttl: 6_000, renew: false })
        }
        for (const [name, job] of Object.entries(jobs)) {
          yield* Effect.forkChild(job)
          const read = () => Effect.andThen(TestClock.adjust(gap * 1000), Stream.runCollect(Dlock.list()))
          assert.notStrictEqual(yield* endOf(gap, read), "lost", `${name}, work ${work}, gap ${gap}`)
          yield* TestClock.adjust(10_000)
        }
      }
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))
