/** The locks that are held around a call. A process may have thousands. */
import type * as Edition from "#edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import type { BoundLease } from "../../../src/internal/api/holds/holds.js"
import * as Holds from "../../../src/internal/api/holds/holds.js"
import type { LiveLease } from "../../../src/internal/lease/leaseScheduler.js"
import type { Claim } from "../../../src/internal/port/store.js"
import * as FastCheck from "../../support/fastCheck.js"
import { collectGarbage } from "../../support/garbage.js"

const claimOf = (key: number): Claim => ({ kind: "lock", key: `${key}`, permits: 1, limit: 1 })

class Held {
  isEnded = false
  static looks = 0

  constructor(readonly keys: ReadonlyArray<number>) {}

  get claims(): ReadonlyArray<Claim> {
    Held.looks++
    return this.keys.map(claimOf)
  }

  get state(): { readonly _tag: string } {
    return { _tag: this.isEnded ? "Ended" : "Held" }
  }
}

// SAFETY: a search uses no engine.
const here = { realm: "here" } as BoundLease["env"]

/** Acquires locks for the scope of the test, and finds them there. */
class Taker {
  constructor(readonly scope: Scope.Scope, readonly fiber: Edition.AnyFiber) {}

  // SAFETY: nothing else of a lease is looked at.
  take(held: Held): Holds.Hold {
    return Holds.add(this.fiber, { env: here, lease: held as unknown as LiveLease }, this.scope)
  }

  find(key: number): unknown {
    return Holds.around(this.fiber, "here", [claimOf(key)])?.hold.bound.lease
  }
}

const setup = Effect.flatMap(
  Effect.scope,
  (scope) => Effect.withFiber<Taker>((fiber) => Effect.succeed(new Taker(scope, fiber)))
)

describe("the locks of a scope", () => {
  it.effect("A scope finds a lock while it holds it, and not afterwards", () =>
    Effect.promise(() =>
      FastCheck.assert(
        FastCheck.property(
          FastCheck.array(
            FastCheck.record({
              takes: FastCheck.integer({ min: 0, max: 80 }),
              width: FastCheck.integer({ min: 1, max: 3 }),
              endsEach: FastCheck.integer({ min: 1, max: 5 })
            }),
            { maxLength: 8 }
          ),
          (steps) =>
            Effect.runPromise(Effect.scoped(Effect.gen(function*() {
              const taker = yield* setup
              const all: Array<Held> = []
              let keys = 0
              for (const { endsEach, takes, width } of steps) {
                for (let i = 0; i < takes; i++) {
                  const held = new Held(Array.from({ length: width }, () => keys++))
                  taker.take(held)
                  all.push(held)
                }
                all.forEach((held, i) => {
                  held.isEnded ||= i % endsEach === 0
                })
                for (const held of all) {
                  for (const key of held.keys) {
                    assert.strictEqual(taker.find(key), held.isEnded ? undefined : held, `${key}`)
                  }
                }
              }
            })))
        ),
        { numRuns: 50 }
      )
    ))

  it.effect("A scope with ten thousand locks finds one in a few steps", () =>
    Effect.gen(function*() {
      const taker = yield* setup
      for (let key = 0; key < 10_000; key++) taker.take(new Held([key]))
      for (const key of [0, 5_000, 9_999, 10_000]) {
        Held.looks = 0
        assert.strictEqual(taker.find(key) !== undefined, key < 10_000)
        assert.isBelow(Held.looks, 50, `looks for ${key}`)
      }
    }).pipe(Effect.scoped))

  it.live("A scope forgets a lock that has ended, and keeps the earlier ones", () =>
    Effect.gen(function*() {
      const taker = yield* setup
      taker.take(new Held([0]))
      const come = (): ReadonlyArray<WeakRef<Held>> => {
        const many = Array.from({ length: 1_000 }, (_, i) => new Held([i + 1]))
        for (const hold of many.map((held) => taker.take(held))) Holds.remove(hold)
        return many.map((held) => new WeakRef(held))
      }
      const gone = come()
      yield* Effect.sleep(1)
      collectGarbage()
      assert.isBelow(gone.filter((one) => one.deref() !== undefined).length, 40)
      assert.isDefined(taker.find(0))
    }).pipe(Effect.scoped))

  it.live("A scope does not keep the fibers that acquired its locks", () =>
    Effect.gen(function*() {
      const { scope } = yield* setup
      const takenByAnother = (key: number): WeakRef<Edition.AnyFiber> =>
        Effect.runSync(Effect.withFiber((fiber) => {
          new Taker(scope, fiber).take(new Held([key]))
          return Effect.succeed(new WeakRef(fiber))
        }))
      const fibers = Array.from({ length: 1_000 }, (_, key) => takenByAnother(key))
      yield* Effect.sleep(1)
      collectGarbage()
      assert.isBelow(fibers.filter((fiber) => fiber.deref() !== undefined).length, 80)
    }).pipe(Effect.scoped))
})

it.live("A fiber does not keep the result of a scope in which it held a lock", () =>
  Effect.gen(function*() {
    const results: Array<WeakRef<object>> = []
    for (let key = 0; key < 20; key++) {
      const work = Effect.scoped(Effect.map(Dlock.lock(`${key}`), () => ({})))
      const noted = Effect.map(work, (value) => results.push(new WeakRef(value)))
      yield* Effect.forkChild(Effect.andThen(noted, Effect.never))
    }
    while (results.length < 20) yield* Effect.sleep(1)
    yield* Effect.sleep(1)
    collectGarbage()
    // V8 itself keeps an object for a moment now and then.
    assert.isBelow(results.filter((one) => one.deref() !== undefined).length, 5)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.live("R83: A long-lived scope does not keep a holder that has ended", () =>
  Effect.gen(function*() {
    const holders = yield* Effect.forEach(Array.from({ length: 20 }, (_, key) => `${key}`), (key) =>
      Effect.flatMap(
        Effect.forkChild(Dlock.lock(key)),
        (holder) => Effect.as(Fiber.join(holder), new WeakRef(holder))
      ))
    yield* Effect.sleep(1)
    collectGarbage()
    assert.isBelow(holders.filter((one) => one.deref() !== undefined).length, 5)
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

it.live("R83: A long-lived scope keeps neither the winner of a race nor its heir after they have ended", () =>
  Effect.gen(function*() {
    const fibers: Array<WeakRef<object>> = []
    const noteFiber = Effect.withFiber((fiber) => Effect.sync(() => fibers.push(new WeakRef(fiber))))
    for (let key = 0; key < 20; key++) {
      const timed = Effect.timeout(Effect.andThen(noteFiber, Dlock.lock(`${key}`)), "1 minute")
      yield* Effect.flatMap(Effect.forkChild(Effect.andThen(timed, noteFiber)), Fiber.await)
    }
    yield* Effect.sleep(1)
    collectGarbage()
    assert.lengthOf(fibers, 40)
    assert.isBelow(fibers.filter((one) => one.deref() !== undefined).length, 5)
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

it.live("R83: A holder that goes on does not keep the winners of its races", () =>
  Effect.gen(function*() {
    const winners: Array<WeakRef<object>> = []
    const noteFiber = Effect.withFiber((fiber) => Effect.sync(() => winners.push(new WeakRef(fiber))))
    for (let key = 0; key < 20; key++) {
      yield* Effect.timeout(Effect.andThen(noteFiber, Dlock.lock(`${key}`)), "1 minute")
    }
    yield* Effect.sleep(1)
    collectGarbage()
    assert.lengthOf(winners, 20)
    assert.isBelow(winners.filter((one) => one.deref() !== undefined).length, 5)
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

it.live("A lock in a shared job takes no longer if the job has thousands of callers", () =>
  Effect.gen(function*() {
    const microsWith = (callers: number) =>
      Effect.gen(function*() {
        const allHaveCome = yield* Deferred.make<void>()
        const job = Effect.gen(function*() {
          yield* Deferred.await(allHaveCome)
          const before = process.cpuUsage()
          for (let key = 0; key < 2_000; key++) yield* Effect.orDie(Dlock.withLock(Effect.void, `${key}`))
          return process.cpuUsage(before).user
        })
        let calls = 0
        const call = Effect.suspend(() =>
          ++calls > callers ? Effect.as(Deferred.succeed(allHaveCome, undefined), 0) : Dlock.fanout("job", job)
        )
        const [micros = NaN] = yield* Effect.all(Array.from({ length: callers + 1 }, () => call), {
          concurrency: "unbounded"
        })
        return micros
      })
    const few = yield* microsWith(1)
    // A copy of the callers for each lock takes thirty times as long.
    assert.isBelow(yield* microsWith(20_000), 4 * few)
  }).pipe(Effect.provide(Dlock.layerMemory)))
