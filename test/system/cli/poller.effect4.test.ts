/** What `dlock board` derives from polling. */
import { assert, describe, it } from "@effect/vitest"
import type { Lock } from "effect-dlock"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Poller } from "../../../cli/board/poller.js"

/** Polls every 300 ms for the given time. */
const pollFor = (poller: Poller, millis: number) =>
  Effect.gen(function*() {
    for (let passed = 0; passed < millis; passed += 300) {
      yield* TestClock.adjust(300)
      yield* poller.poll
    }
  })

const holdingsOf = (poller: Poller) => poller.snapshot().states.flatMap(({ holdings }) => holdings)

const hold = (options: Lock.Options) =>
  Effect.gen(function*() {
    const scope = yield* Scope.make()
    yield* Effect.forkChild(Scope.provide(Dlock.lock("k", options), scope))
    return Scope.close(scope, Exit.void)
  })

describe("a board", () => {
  it.effect("The board shows who held a key, for how long, and how long they waited", () =>
    Effect.gen(function*() {
      const poller = new Poller({})
      const releaseFirst = yield* hold({ metadata: "first" })
      yield* pollFor(poller, 600)
      const releaseSecond = yield* hold({ metadata: "second" })
      yield* pollFor(poller, 3000)
      assert.deepInclude(poller.snapshot().states[0], { kind: "lock", key: "k", waiting: 1, waitingSince: 900 })
      yield* releaseFirst
      yield* pollFor(poller, 900)
      const [first, second] = holdingsOf(poller)
      assert.deepInclude(first, { metadata: "first", from: 0, until: 3900, waited: 0 })
      assert.deepInclude(second, { metadata: "second", from: 3600, waited: 2700 })
      yield* releaseSecond
      yield* pollFor(poller, 300)
      assert.deepStrictEqual(holdingsOf(poller).map(({ isLost, until }) => [isLost, until]), [
        [undefined, 3900],
        [undefined, 4800]
      ])
      yield* pollFor(poller, 61_000)
      assert.deepStrictEqual(poller.snapshot().states, [])
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("The board distinguishes an expired lease from a released one, unless it has not polled for a while", () =>
    Effect.gen(function*() {
      for (const gap of [0, 2000, 20_000]) {
        const poller = new Poller({})
        yield* hold({ ttl: "5 seconds", renew: false })
        yield* pollFor(poller, 300)
        yield* TestClock.adjust(gap)
        yield* pollFor(poller, 6000)
        assert.deepStrictEqual(holdingsOf(poller).map(({ isLost }) => isLost), [gap < 2500 ? true : undefined])
      }
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("The board does not report a key as lost when it was only reserved by `hold`", () =>
    Effect.gen(function*() {
      const poller = new Poller({})
      yield* Effect.forkChild(Dlock.singleton("k", Effect.sleep("1 second"), { hold: "20 seconds" }))
      yield* pollFor(poller, 22_000)
      assert.deepStrictEqual(holdingsOf(poller).map(({ isLost, until }) => [isLost, until !== undefined]), [
        [undefined, true]
      ])
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("The board records each of several consecutive flights", () =>
    Effect.gen(function*() {
      const poller = new Poller({})
      for (let i = 0; i < 3; i++) {
        yield* Effect.forkChild(Dlock.fanout("f", Effect.sleep("400 millis")))
        yield* pollFor(poller, 600)
      }
      assert.strictEqual(holdingsOf(poller).length, 3)
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("The board reports only what has changed since the last poll", () =>
    Effect.gen(function*() {
      const poller = new Poller({})
      const release = yield* hold({})
      yield* pollFor(poller, 300)
      yield* TestClock.adjust(300)
      assert.deepInclude(yield* poller.poll, { states: [], gone: [] })
      yield* release
      yield* TestClock.adjust(300)
      assert.strictEqual((yield* poller.poll).states.length, 1)
      yield* pollFor(poller, 59_700)
      yield* TestClock.adjust(300)
      assert.deepInclude(yield* poller.poll, { states: [], gone: ["lock k"] })
    }).pipe(Effect.provide(Dlock.layerMemory)))
})
