/** What `dlock board` derives from polling. */
import { assert, describe, it } from "@effect/vitest"
import type { Lock } from "effect-dlock"
import { Dlock } from "effect-dlock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { observe } from "../../../cli/board/history.js"
import { Poller } from "../../../cli/board/poller.js"
import type { Inspection } from "../../../cli/shared/view.js"

/** Polls every 300 ms for the given time. */
const pollFor = (poller: Poller, millis: number) =>
  Effect.gen(function*() {
    for (let passed = 0; passed < millis; passed += 300) {
      yield* TestClock.adjust(300)
      yield* poller.poll
    }
  })

const makePoller = () => new Poller({}, Effect.succeed("empty"))

const holdingsOf = (poller: Poller) => poller.changeSince().states.flatMap(({ holdings }) => holdings)

const endsOf = (poller: Poller) => holdingsOf(poller).map(({ end }) => end?.how)

const hold = (options: Lock.Options) =>
  Effect.gen(function*() {
    const scope = yield* Scope.make()
    yield* Effect.forkChild(Scope.provide(Dlock.lock("k", options), scope))
    return Scope.close(scope, Exit.void)
  })

describe("a board", () => {
  it.effect("The board shows who held a key, for how long, and when it had a queue", () =>
    Effect.gen(function*() {
      const poller = makePoller()
      const releaseFirst = yield* hold({ metadata: "first" })
      yield* pollFor(poller, 600)
      const releaseSecond = yield* hold({ metadata: "second" })
      yield* pollFor(poller, 3000)
      assert.deepInclude(poller.changeSince().states[0], { key: "k", waiting: 1, queues: [{ from: 900 }] })
      yield* releaseFirst
      yield* pollFor(poller, 900)
      yield* releaseSecond
      yield* pollFor(poller, 300)
      assert.deepStrictEqual(holdingsOf(poller).map(({ end, from, name, until }) => [name, from, until, end?.how]), [
        ["first", 0, 3900, "released"],
        ["second", 3600, 4800, "released"]
      ])
      assert.deepStrictEqual(poller.changeSince().states[0]?.queues, [{ from: 900, until: 3900 }])
      yield* pollFor(poller, 61_000)
      assert.deepStrictEqual(poller.changeSince().states, [])
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("A lease that was never renewed is lost only if Redis lists it as expired", () =>
    Effect.gen(function*() {
      for (const [lockDelay, how] of [[0, "unknown"], [1_000, "lost"]] as const) {
        const poller = makePoller()
        yield* hold({ ttl: "5 seconds", renew: false, lockDelay })
        yield* pollFor(poller, 6600)
        assert.deepStrictEqual(endsOf(poller), [how])
      }
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("The end of a lease moves with each renewal", () =>
    Effect.gen(function*() {
      const poller = makePoller()
      yield* hold({ ttl: "30 seconds" })
      yield* pollFor(poller, 900)
      assert.strictEqual(holdingsOf(poller)[0]?.expiresAt, 30_000)
      yield* pollFor(poller, 12_000)
      assert.closeTo(holdingsOf(poller)[0]!.expiresAt, 40_000, 2_000)
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("The board does not report a key as lost when it was only reserved by `hold`", () =>
    Effect.gen(function*() {
      const poller = makePoller()
      yield* Effect.forkChild(Dlock.singleton("k", Effect.sleep("1 second"), { hold: "20 seconds" }))
      yield* pollFor(poller, 22_000)
      assert.deepStrictEqual(holdingsOf(poller).map(({ end, until }) => [end?.how, until]), [["released", 1200]])
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("The board records each of several consecutive flights", () =>
    Effect.gen(function*() {
      const poller = makePoller()
      for (let i = 0; i < 3; i++) {
        yield* Effect.forkChild(Dlock.fanout("f", Effect.sleep("400 millis")))
        yield* pollFor(poller, 600)
      }
      assert.strictEqual(holdingsOf(poller).length, 3)
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it("The board tells apart the runs of two processes that begin within a second", () => {
    const seen = (metadata: string): Inspection => ({
      ...{ key: "f", kind: "flight", followers: 0 },
      leader: { metadata, runningFor: Duration.zero, remaining: Duration.seconds(10) }
    })
    const first = observe(new Map(), [seen("web")], { now: 300, previous: 0, isAfterOutage: false })
    const second = observe(first, [seen("worker")], { now: 600, previous: 300, isAfterOutage: false })
    const holdings = second.get("flight f")?.state.holdings.map(({ end, name }) => [name, end?.how])
    assert.deepStrictEqual(holdings, [["web", "released"], ["worker", undefined]])
  })

  it.effect("The board reports only what has changed since the last poll", () =>
    Effect.gen(function*() {
      const poller = makePoller()
      const release = yield* hold({})
      yield* pollFor(poller, 300)
      const change = Effect.suspend(() => {
        const { readAt } = poller.changeSince()
        return Effect.map(pollFor(poller, 300), () => poller.changeSince(readAt))
      })
      assert.deepInclude(yield* change, { states: [], gone: [] })
      yield* release
      assert.strictEqual((yield* change).states.length, 1)
      assert.deepInclude(poller.changeSince(-1), { states: poller.changeSince().states, gone: undefined })
      yield* pollFor(poller, 59_700)
      assert.deepInclude(yield* change, { states: [], gone: ["lock k"], ifEmpty: "empty" })
    }).pipe(Effect.provide(Dlock.layerMemory)))
})
