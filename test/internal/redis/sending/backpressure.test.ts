/** R76, at the default times and on a virtual clock. `npm run bench -- slow-redis` has the same peak on a real Redis. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../../src/index.js"
import { Progress } from "../../../../src/internal/port/progress.js"
import { Backpressure, unansweredMin } from "../../../../src/internal/redis/sending/backpressure.js"
import { now, test } from "../../../support/virtualProcesses.js"
import type { SlowServer } from "./slowServer.js"
import { connect, fanout, lock, resultOf, slowCommands } from "./slowServer.js"

interface Process {
  readonly server: SlowServer
  readonly logs: ReadonlyArray<string>
  readonly close: Effect.Effect<void>
}

const onServer =
  (unansweredMax?: number) =>
  (title: string, body: (process: Process) => Effect.Effect<unknown, unknown, Dlock.Dlock | Scope.Scope>) =>
    test(title, (_, timeline) =>
      Effect.gen(function*() {
        const scope = yield* Effect.acquireRelease(Scope.make(), Scope.close)
        const { dlock, ...process } = yield* Scope.provide(connect(timeline, { unansweredMax }), scope)
        const close = Scope.close(scope, Exit.void)
        yield* Effect.provideService(Effect.scoped(body({ ...process, close })), Dlock.Dlock, dlock)
      }))

const impatient = (key: string) => resultOf(Effect.timeout(Dlock.withLock(Effect.void, key), "500 millis"))

const start = <A, E, R>(call: Effect.Effect<A, E, R>) => Effect.tap(Effect.forkScoped(call), () => Effect.sleep(1))

type Environment = Dlock.Dlock | Scope.Scope

let keys = 0

/** Makes calls on new keys at a steady rate. Returns their results, to which those that are still running add later. */
const offer = (perSecond: number, seconds: number, call = lock) =>
  Effect.gen(function*() {
    const results: Record<string, number> = {}
    for (let i = 0; i < perSecond * seconds; i++) {
      yield* Effect.forkScoped(Effect.map(call(`${keys++}`), (result) => results[result] = (results[result] ?? 0) + 1))
      yield* Effect.sleep(1_000 / perSecond)
    }
    return results
  })

/** Starts 200 calls at once. Returns how many were sent immediately. */
const burst = (server: SlowServer) =>
  Effect.gen(function*() {
    const before = server.commands.length
    server.pause(5)
    const calls = Array.from({ length: 200 }, () => lock(`${keys++}`))
    const all = yield* start(Effect.all(calls, { concurrency: "unbounded" }))
    const sent = server.commands.slice(before).filter((command) => command.startsWith("acquire")).length
    yield* Fiber.join(all)
    return sent
  })

describe("a server that manages 20 calls a second", () => {
  const peak = (server: SlowServer, seconds: number, call = lock) =>
    Effect.gen(function*() {
      server.costMillis = 25
      const isOver = yield* Latch.make()
      // In a fiber of its own, because a loss stops the holder.
      const holding = Effect.flatMap(Dlock.once("held"), (held) => isOver.whenOpen(held.extend("10 seconds")))
      const holder = yield* start(resultOf(Effect.scoped(holding)))
      const during = yield* offer(60, seconds, call)
      yield* offer(10, 10, call)
      const after = yield* offer(10, 5, call)
      return { during, after, held: yield* Effect.andThen(isOver.open, Fiber.join(holder)) }
    })

  for (const [name, call] of Object.entries({ locks: lock, "shared jobs": fanout })) {
    onServer()(
      `G109, R76: Three times as many ${name} cost no held lock and no capacity, and the excess is shed`,
      ({ logs, server }) =>
        Effect.gen(function*() {
          // Long enough for the estimate of the server's clock to drift by more than the delay.
          const { after, during, held } = yield* peak(server, 150, call)
          assert.deepStrictEqual([held, after], ["success", { success: 50 }])
          assert.isAbove(during["success"]!, 0.95 * 20 * 150)
          assert.isAbove(during["Timeout NotApplied"]!, 0.95 * 40 * 150)
          assert.lengthOf(logs, 1)
          assert.match(logs[0]!, /Rejecting new calls: Redis at redis.test:6379 is overloaded/)
        })
    )
  }

  onServer()(
    "R76: Callers that give up early do not overload it with their leaves",
    ({ server }) =>
      Effect.map(peak(server, 30, impatient), ({ after, held }) => {
        assert.deepStrictEqual([held, after], ["success", { success: 50 }])
      })
  )

  onServer(Infinity)(
    "R76: Without a limit, the same peak loses the lock, and calls fail long after it",
    ({ server }) =>
      Effect.map(peak(server, 30), ({ after, held }) => {
        assert.match(held, /LockLostError/)
        assert.isUndefined(after["success"])
      })
  )

  onServer()(
    "R76: It recovers from a pause after which every reply is overdue",
    ({ server }) =>
      Effect.gen(function*() {
        yield* lock("first")
        server.costMillis = 25
        server.pause(15_000)
        yield* offer(15, 60)
        assert.deepStrictEqual(yield* offer(15, 2), { success: 30 })
      })
  )

  const keepsLock = (title: string, load: (server: SlowServer) => Effect.Effect<unknown, never, Environment>) =>
    onServer()(`R76: A held lock survives ${title}`, ({ logs, server }) =>
      Effect.gen(function*() {
        server.costMillis = 25
        const held = yield* Dlock.once("held")
        yield* load(server)
        yield* offer(10, 10)
        assert.strictEqual(yield* resultOf(held.extend("10 seconds")), "success")
        assert.match(logs.join(), /Rejecting new calls/)
      }))

  // A pause can begin at any point between two renewals.
  for (const seconds of [0, 1, 2, 3]) {
    keepsLock(
      `a peak that begins with a pause, ${seconds} s after a renewal`,
      (server) => Effect.all([offer(10, seconds), Effect.sync(() => server.pause(2_000)), offer(60, 20)])
    )
  }

  keepsLock(
    "a peak soon after a longer pause",
    (server) => Effect.all([Effect.sync(() => server.pause(3_000)), offer(5, 5), offer(60, 20)])
  )
  keepsLock("ten times as many calls", () => offer(200, 10))
  keepsLock("a tenth too many calls", () => offer(22, 120))
  for (const seconds of [6, 7, 8]) {
    keepsLock(
      `a pause after ${seconds} s of a moderate peak`,
      (server) => Effect.all([offer(32, seconds), Effect.sync(() => server.pause(2_500)), offer(32, 15)])
    )
  }
  keepsLock("a second peak", () => Effect.all([offer(60, 10), offer(10, 7), offer(60, 10)]))

  // Even at their lowest limits, the round trip is over 2 s. None of them may take that for a standing delay for good.
  test("R76: A held lock survives a peak of six processes", (_, timeline) =>
    Effect.gen(function*() {
      const first = yield* connect(timeline)
      const all = [first, ...yield* Effect.replicateEffect(connect(timeline, { server: first.server }), 5)]
      first.server.costMillis = 25
      const held = yield* Effect.provideService(Dlock.once("held"), Dlock.Dlock, first.dlock)
      const inTurn = (key: string) => Effect.provideService(lock(key), Dlock.Dlock, all[Number(key) % 6]!.dlock)
      const results = yield* Effect.provideService(offer(60, 90, inTurn), Dlock.Dlock, first.dlock)
      assert.strictEqual(yield* resultOf(held.extend("10 seconds")), "success")
      assert.isAbove(results["success"]!, 0.85 * 20 * 90)
    }))

  const standingDelays: Record<string, (server: SlowServer) => void> = {
    "a round trip of 2 s": (server) => server.oneWayMillis = 1_000,
    "a round trip of 3.5 s": (server) => server.oneWayMillis = 1_750,
    "a client with commands of 2 s": (server) => server.freeAt = slowCommands(2_000, 0),
    "a client with commands of 2 s and gaps": (server) => server.freeAt = slowCommands(2_000, 500)
  }

  for (const [what, begin] of Object.entries(standingDelays)) {
    onServer()(
      `R76: The limit is lifted after a peak, although ${what} remains`,
      ({ server }) =>
        Effect.gen(function*() {
          server.costMillis = 25
          yield* offer(60, 10)
          begin(server)
          server.costMillis = 0.01
          yield* offer(60, 40)
          const results = yield* offer(60, 5)
          assert.strictEqual(yield* burst(server), 200)
          assert.deepStrictEqual(results, { success: 300 })
        })
    )
  }

  onServer()("R76: The limit is lifted soon after the peak", ({ server }) =>
    Effect.gen(function*() {
      server.costMillis = 25
      yield* offer(60, 5)
      assert.isBelow(yield* burst(server), 200)
      yield* offer(5, 5)
      assert.strictEqual(yield* burst(server), 200)
    }))
})

describe("a healthy program", () => {
  const pause = (server: SlowServer, millis: number) =>
    Effect.andThen(Effect.sync(() => server.pause(millis)), offer(10, millis / 1_000 + 0.1))

  const events: Record<string, (server: SlowServer) => Effect.Effect<unknown, never, Environment>> = {
    "other bursts": (server) => Effect.andThen(burst(server), burst(server)),
    "a pause of Redis": (server) => pause(server, 3_000),
    "two pauses": (server) => Effect.all([pause(server, 400), lock("between"), pause(server, 400)]),
    "a step of Redis's clock forward": (server) => Effect.sync(() => server.offsetMillis += 60_000),
    "a step of Redis's clock back": (server) => Effect.sync(() => server.offsetMillis -= 60_000)
  }

  for (const [what, event] of Object.entries(events)) {
    for (const oneWayMillis of [0.1, 400]) {
      onServer()(
        `R76: A burst is sent at once after ${what}, ${oneWayMillis} ms from Redis`,
        ({ server }) =>
          Effect.gen(function*() {
            server.oneWayMillis = oneWayMillis
            yield* lock("first")
            yield* event(server)
            yield* lock("last")
            assert.strictEqual(yield* burst(server), 200)
          })
      )
    }
  }

  onServer()("R76: No call fails when the link becomes slow", ({ server }) =>
    Effect.gen(function*() {
      yield* offer(100, 2)
      server.oneWayMillis = 500
      const results = yield* offer(100, 20)
      yield* Effect.sleep("3 seconds")
      assert.deepStrictEqual(results, { success: 2_000 })
    }))

  onServer()("R76: A distant Redis has no limit soon after a slow phase", ({ server }) =>
    Effect.gen(function*() {
      server.oneWayMillis = 600
      yield* lock("first")
      server.costMillis = 200
      yield* offer(10, 1)
      server.costMillis = 0.01
      yield* offer(20, 8)
      assert.strictEqual(yield* burst(server), 200)
    }))

  onServer()("R76: The upload of long results does not count as an overload", ({ server }) =>
    Effect.gen(function*() {
      yield* lock("first")
      server.uploadRate = 500
      const job = Effect.delay(Effect.succeed("x".repeat(400_000)), 100)
      for (const id of "abcde") yield* start(Dlock.fanout(id, job))
      yield* Effect.sleep("2 seconds")
      assert.strictEqual(yield* burst(server), 200)
    }))

  /** A client writes one command of its backlog in each turn of the event loop. */
  const afterTurns = (blockMillis: number): Backpressure => {
    const policy = new Backpressure(5_000)
    for (let at = 300; at <= 3_000; at += 300) {
      policy.delay.onBlocked(blockMillis, at)
      const reply = {
        requests: 1,
        isOverdue: false,
        sentAt: 0,
        serverExpectedMillis: 0,
        serverMillis: at,
        receivedAt: at
      }
      policy.onReply(reply, { hasQueue: false, unanswered: 1_000, uploadLength: 0 })
    }
    return policy
  }

  it("R76: Commands that a blocked event loop has written late do not count", () => {
    assert.deepStrictEqual([afterTurns(250).limit(3_000), afterTurns(0).limit(3_000)], [Infinity, unansweredMin])
  })

  it("R76: A block of the event loop lets queued calls wait longer, up to `commandTimeout`", () => {
    const waits = [0, 250, 3_000].map((millis) => afterTurns(millis).queuedMillisMax(3_000))
    assert.deepStrictEqual(waits, [2_500, 3_000, 5_000])
  })
})

describe("with a limit of one", () => {
  /** Fills the limit for that long. */
  const occupy = (server: SlowServer, millis: number) =>
    Effect.andThen(Effect.sync(() => server.pause(millis)), start(Dlock.once("busy")))

  onServer(1)(
    "R55, R57, R76: New work waits in order, and everything else passes it",
    ({ server }) =>
      Effect.gen(function*() {
        const held = yield* Dlock.once("held")
        yield* occupy(server, 1_000)
        server.commands.length = 0
        yield* start(Dlock.once("a"))
        yield* start(Dlock.fanout("b", Effect.never))
        yield* start(held.extend("10 seconds"))
        yield* start(held.release)
        yield* start(Dlock.once("held"))
        yield* start(Dlock.forget("c"))
        yield* start(Dlock.fanout("c", Effect.never, { keep: "1 second" }))
        assert.deepStrictEqual(server.commands.splice(0), ["refresh held", "leave held", "dropKept c"])
        yield* Effect.sleep("1 second")
        assert.deepStrictEqual(server.commands, ["acquire a", "join b", "acquire held", "fetchCached c", "join c"])
      })
  )

  onServer(1)(
    "R47, R76: Nothing is sent for a queued call that is interrupted or shed",
    ({ server }) =>
      Effect.gen(function*() {
        yield* occupy(server, 3_000)
        const multi = resultOf(Dlock.multi("x", "y"))
        for (const call of [lock("a"), fanout("b"), multi]) yield* Fiber.interrupt(yield* start(call))
        const shed = yield* Effect.all([lock("c"), fanout("d"), multi], { concurrency: "unbounded" })
        assert.deepStrictEqual(new Set(shed), new Set(["Timeout NotApplied"]))
        assert.closeTo(yield* now, 2_525, 30)
        yield* Effect.sleep("700 millis")
        assert.deepStrictEqual(server.commands, ["acquire busy"])
      })
  )

  onServer(1)(
    "G54, R76: The time in the queue counts towards the timeout, after which the token leaves",
    ({ server }) =>
      Effect.gen(function*() {
        yield* occupy(server, 2_000)
        server.pause(60_000)
        assert.strictEqual(yield* lock("a"), "Timeout Unknown")
        assert.closeTo(yield* now, 5_001, 1)
        assert.deepStrictEqual(server.commands.filter((one) => one.endsWith(" a")), ["acquire a", "leave a"])
      })
  )

  const runs = (id: string) => Dlock.fanout(id, now, { onBackendError: "run" })

  onServer(1)(
    "G109: A call with `onBackendError: \"run\"` runs its job when it is shed",
    ({ server }) => Effect.map(Effect.andThen(occupy(server, 3_000), runs("a")), (at) => assert.closeTo(at, 2_525, 30))
  )

  onServer(1)(
    "G36, G55, R76: Queued calls end as in any outage when Redis goes down",
    ({ server }) =>
      Effect.gen(function*() {
        yield* occupy(server, 3_000)
        const queued = yield* start(runs("a"))
        server.goDown()
        assert.isBelow(yield* Fiber.join(queued), 100)
        assert.strictEqual(yield* lock("b"), "Unreachable NotApplied")
        assert.closeTo(yield* now, 5_050, 50)
      })
  )

  onServer(1)("G8, R76: Closing the layer ends a long queue", ({ close, server }) =>
    Effect.gen(function*() {
      yield* occupy(server, 60_000)
      const calls = Array.from({ length: 5_000 }, (_, i) => (i % 2 === 0 ? lock : fanout)(`${i}`))
      const all = yield* start(Effect.all(calls, { concurrency: "unbounded" }))
      yield* close
      for (const result of yield* Fiber.join(all)) assert.match(result, /^Unreachable/)
      assert.deepStrictEqual(server.commands, ["acquire busy", "leave busy"])
    }))
})

it("R76: A token leaves unless its store has reported that all of its request was only queued", () => {
  const after = (...reports: ReadonlyArray<"onQueued" | "onSend">): boolean => {
    const progress = new Progress()
    for (const report of reports) progress[report]()
    return progress.wasOnlyQueued
  }
  assert.isTrue(after("onQueued"))
  assert.notInclude([after(), after("onQueued", "onSend"), after("onSend", "onQueued")], true)
})
