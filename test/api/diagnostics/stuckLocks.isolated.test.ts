/** The warnings about long waits and holds, and their gauge, in virtual time. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { setImmediate } from "node:timers/promises"
import { Dlock, Singleton } from "../../../src/index.js"
import { collectGarbage } from "../../support/garbage.js"
import { plainCron } from "../../support/plainCron.js"
import { test as virtual } from "../../support/virtualProcesses.js"
import { exclusiveForms } from "../lock/exclusiveForms.js"

const minute = 60_000
const unlimited = { wait: Infinity, maxHold: Infinity }

interface Line extends TestEdition.Logged {
  readonly text: string
  readonly at: number
}

interface Stage {
  readonly start: Parameters<Parameters<typeof virtual>[1]>[0]
  readonly dlock: Dlock.Service
  readonly lines: ReadonlyArray<Line>
  /** Starts the calls with a logger that their layers do not have, and lets that time pass. */
  readonly play: (millis: number, ...calls: Calls) => Effect.Effect<void, never, Scope.Scope>
}

type Calls = ReadonlyArray<Effect.Effect<unknown, unknown, Scope.Scope>>

const test = (title: string, body: (stage: Stage) => Effect.Effect<unknown, unknown, Scope.Scope>): void =>
  virtual(`G112: ${title}`, (start, timeline) =>
    Effect.gen(function*() {
      const lines: Array<Line> = []
      const logged = TestEdition.loggedTo((line) =>
        void lines.push({ ...line, text: String(line.message), at: timeline.now })
      )
      const play: Stage["play"] = (millis, ...calls) =>
        Effect.andThen(Effect.forEach(calls, (call) => Effect.forkScoped(logged(call))), Effect.sleep(millis))
      yield* body({ start, dlock: (yield* start({ metadata: "web-1" })).dlock, lines, play })
    }))

const times = <A>(count: number, make: (i: number) => A): Array<A> => Array.from({ length: count }, (_, i) => make(i))

const textsOf = (lines: ReadonlyArray<Line>, pattern = /./) =>
  lines.map(({ text }) => text).filter((text) => pattern.test(text))

const transfer = (dlock: Dlock.Service, from: string, to: string) =>
  dlock.withLock(Effect.delay(dlock.withLock(Effect.void, to), 10), from, { maxHold: Infinity })

const heldLong = Effect.map(TestEdition.metrics, (metrics) => metrics.get("dlock_held_long"))

describe.each(Object.entries(exclusiveForms))("a hung job under %s", (_, form) => {
  test("Its waiter warns after 30 seconds, and its holder after ten minutes, each once", ({ dlock, lines, play }) =>
    Effect.gen(function*() {
      const call = (name: string) => Effect.annotateLogs(form(dlock, Effect.never), { name })
      yield* play(130 * minute, call("holder"), Effect.delay(call("waiter"), 1))
      const [wait, hold] = lines
      assert.lengthOf(lines, 2)
      assert.match(wait!.text, /^A call has waited 3\d s for "k", which "web-1" has not released\. Set `wait`/)
      assert.match(hold!.text, /^This process has held "k".* for 10 minutes\..*Set `maxHold`/)
      assert.closeTo(wait!.at, 32_000, 2_000)
      assert.closeTo(hold!.at, 602_000, 2_000)
      assert.deepStrictEqual(lines.map(({ annotations, level }) => [level, annotations]), [
        ["WARN", { name: "waiter", package: "effect-dlock" }],
        ["WARN", { name: "holder", package: "effect-dlock" }]
      ])
    }))

  test("Limits of the call or of the layer keep both silent", ({ dlock, lines, play, start }) =>
    Effect.gen(function*() {
      const limited = (yield* start({ lockLimits: unlimited })).dlock
      const finite = { wait: 20 * minute, maxHold: 20 * minute }
      for (const calls of [[dlock, unlimited], [dlock, finite], [limited, undefined]] as const) {
        const call = form(calls[0], Effect.never, calls[1])
        yield* Effect.scoped(
          Effect.andThen(play(11 * minute, call, call), Effect.map(heldLong, (n) => assert.strictEqual(n, 0)))
        )
      }
      assert.deepStrictEqual(lines, [])
    }))
})

describe("a waiter's warning", () => {
  test("The first two lines show both sides of a deadlock, although others have queued behind it", ({ dlock, lines, play }) =>
    Effect.gen(function*() {
      const others = times(10, (i) => Effect.delay(transfer(dlock, `other ${i}`, i % 2 ? "a" : "b"), 20 + 200 * i))
      yield* play(minute, transfer(dlock, "a", "b"), transfer(dlock, "b", "a"), ...others)
      const sides = lines.map(({ text }) =>
        /for "(.+?)", which.* holds "(.+?)", so this may be a deadlock/.exec(text)?.slice(1)
      )
      assert.sameDeepMembers(sides, [["a", "b"], ["b", "a"]])
    }))

  test("It names scoped locks, permits, and the keys that `withMulti` has acquired so far", ({ dlock, lines, play }) =>
    Effect.gen(function*() {
      const waiter = Effect.gen(function*() {
        yield* (yield* dlock.lock("released")).release
        yield* dlock.lock("scoped")
        yield* (yield* dlock.semaphore("permit")).withPermits(1)(dlock.withMulti(Effect.void, ["c", "b", "a"]))
      })
      yield* play(minute, dlock.withLock(Effect.never, "b"), Effect.delay(Effect.scoped(waiter), 1))
      assert.match(textsOf(lines).join("\n"), /^A call .* for "b", .* holds "scoped", "permit", "a", so [^\n]*$/)
    }))

  test("A queue that moves is silent, however long it is", ({ dlock, lines, play }) =>
    Effect.gen(function*() {
      yield* play(6 * minute, ...times(12, () => dlock.withLock(Effect.sleep(28_000), "k")))
      assert.deepStrictEqual(lines, [])
    }))

  test("`lockDelay` does not count", ({ dlock, lines, play, start }) =>
    Effect.gen(function*() {
      const dead = yield* start({ lockDelay: 5 * minute })
      yield* Effect.andThen(play(1, dead.dlock.withLock(Effect.never, "k")), dead.cut)
      let hasRun = false
      yield* play(6 * minute, dlock.withLock(Effect.sync(() => hasRun = true), "k"))
      assert.deepStrictEqual([textsOf(lines, /has waited/), hasRun], [[], true])
    }))

  test("An outage does not count", ({ lines, play, start }) =>
    Effect.gen(function*() {
      const { cut, dlock, heal } = yield* start({ ttl: 100_000, commandTimeout: 50_000 })
      yield* play(20_500, dlock.withLock(Effect.never, "k"), dlock.withLock(Effect.void, "k"))
      yield* Effect.all([cut, Effect.sleep(7_000), heal, Effect.sleep(7_500)])
      assert.deepStrictEqual(lines, [])
      yield* Effect.sleep(6_000)
      assert.lengthOf(lines, 1)
    }))
})

describe("a holder's warning", () => {
  test("It finds a `once` in a long-lived scope, and keeps no ended fiber alive", ({ dlock, lines, play }) =>
    Effect.gen(function*() {
      const scope = yield* Effect.scope
      const fibers: Array<WeakRef<object>> = []
      const inFiber = (call: Calls[number]) =>
        Effect.flatMap(Effect.forkChild(Effect.provideService(call, Scope.Scope, scope)), (fiber) => {
          fibers.push(new WeakRef(fiber))
          return Fiber.await(fiber)
        })
      const waiter = Effect.andThen(
        inFiber(dlock.multi([["a", "busy"]], { wait: Infinity })),
        inFiber(dlock.lock("later"))
      )
      const busy = [dlock.withLock(Effect.sleep(100), "busy"), dlock.withLock(Effect.sleep(200), "later")]
      yield* play(minute, ...busy, inFiber(dlock.once("k")), Effect.delay(waiter, 1))
      yield* Effect.promise(() => setImmediate().then(collectGarbage))
      assert.deepStrictEqual(fibers.map((fiber) => fiber.deref()), [undefined, undefined, undefined])
      yield* Effect.sleep(10 * minute)
      assert.lengthOf(textsOf(lines, /has held "k"/), 1)
    }))

  test("Jobs of nine minutes, leaders, standbys, cron jobs and leases without renewal are silent", ({ dlock, lines, play }) =>
    Effect.gen(function*() {
      const layers = Layer.merge(
        Singleton.layer("daemon", Effect.never),
        Singleton.cron("cron", "0 0 * * * *", Effect.never, plainCron)
      )
      yield* play(
        75 * minute,
        dlock.withLock(Effect.sleep(9 * minute), "short"),
        dlock.withLock(Effect.never, "fixed", { renew: false, ttl: "2 hours" }),
        ...times(2, () => dlock.singleton("leader", Effect.never)),
        Effect.provideService(Layer.build(layers), Dlock.Dlock, dlock)
      )
      assert.deepStrictEqual([lines, yield* heldLong], [[], 0])
    }))

  const long = Effect.sleep(11 * minute)
  const endings: Record<string, (dlock: Dlock.Service) => Calls> = {
    "a release": (dlock) => [dlock.withLock(long, "k")],
    "a hand-over": (dlock) => [Effect.flatMap(dlock.lock("k"), (lock) => Effect.andThen(long, lock.handOver))],
    askRelease: (dlock) => [dlock.withLock(Effect.never, "k"), Effect.andThen(long, dlock.askRelease("k"))],
    forceRelease: (dlock) => [dlock.withLock(Effect.never, "k"), Effect.andThen(long, dlock.forceRelease("k"))],
    "a release of merged keys": (
      dlock
    ) => [dlock.withLock(Effect.sleep(50), "b"), Effect.delay(dlock.withMulti(long, ["a", "b"]), 1)],
    "a closing layer": () => [
      Effect.provide(Effect.andThen(Effect.forkDetach(Dlock.withLock(Effect.never, "k")), long), Dlock.layerMemory)
    ]
  }
  for (const [name, calls] of Object.entries(endings)) {
    test(`A long hold leaves the gauge once, after ${name}`, ({ dlock, play }) =>
      Effect.gen(function*() {
        yield* play(9.9 * minute, ...calls(dlock))
        const values = [yield* heldLong, yield* Effect.delay(heldLong, minute), yield* Effect.delay(heldLong, minute)]
        assert.deepStrictEqual(values, [0, 1, 0])
      }))
  }

  test("A long hold leaves the gauge when an outage ends it", ({ play, start }) =>
    Effect.gen(function*() {
      const { cut, dlock } = yield* start()
      yield* play(11 * minute, dlock.withLock(Effect.never, "k"))
      assert.deepStrictEqual([yield* heldLong, yield* Effect.andThen(cut, Effect.delay(heldLong, minute))], [1, 0])
    }))
})

describe("the limit on lines", () => {
  test("A key is named once an hour, however many wait for it", ({ dlock, lines, play }) =>
    Effect.gen(function*() {
      yield* play(
        150 * minute,
        dlock.withLock(Effect.never, "k", unlimited),
        ...times(5, () => dlock.withLock(Effect.void, "k"))
      )
      assert.deepStrictEqual(lines.map(({ at }) => Math.floor(at / minute)), [0, 60, 120])
    }))

  test("Each warning has 20 lines in an hour, and then names the other keys. The gauge counts all", ({ dlock, lines, play }) =>
    Effect.gen(function*() {
      yield* play(60 * minute, ...times(50, (i) => dlock.withLock(Effect.never, `key ${i % 25}`)))
      assert.deepStrictEqual([textsOf(lines, /has waited/).length, yield* heldLong], [20, 25])
      assert.isAtMost(textsOf(lines, /has held/).length, 20)
      yield* Effect.sleep(15 * minute)
      assert.deepStrictEqual([textsOf(lines, /has waited/).length, textsOf(lines, /has held/).length], [25, 25])
    }))

  const surroundings: Record<
    string,
    readonly [(dlock: Dlock.Service, i: number, call: Calls[number]) => Calls[number], number]
  > = {
    "under no other lock": [(_, __, call) => call, 40_000],
    "under other locks": [(dlock, i, call) => dlock.withLock(call, `outer ${i}`), 130_000]
  }
  for (const [name, [around, withinMillis]] of Object.entries(surroundings)) {
    test(`Slow jobs ${name} leave lines for a deadlock`, ({ dlock, lines, play }) =>
      Effect.gen(function*() {
        const slow = times(60, (i) => around(dlock, i, dlock.withLock(Effect.sleep(45_000), `tenant ${i % 30}`)))
        yield* play(5 * minute, ...slow)
        yield* play(withinMillis, transfer(dlock, "a", "b"), transfer(dlock, "b", "a"))
        assert.lengthOf(textsOf(lines, /holds "[ab]", so this may be a deadlock/), 2)
      }))
  }
})
