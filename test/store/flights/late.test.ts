/** Commands that need a second step. The server answers when the test says so. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { playStore } from "../../internal/redis/playedLink.js"

const request = {
  id: "id",
  token: "A",
  replaces: undefined,
  isWanted: () => true,
  ttlMillis: 1_000,
  keepMillis: 0,
  acceptsFailure: false,
  waitsForConnection: true
}

it.effect("A join that was refused for being late is sent once more", () =>
  Effect.gen(function*() {
    const { names, reply, store } = playStore()
    const joined = yield* Effect.forkChild(Effect.flip(store.flights.join(request)))
    yield* reply(0, "Late")
    yield* reply(1, "Late")
    assert.strictEqual((yield* Fiber.join(joined)).reason, "Timeout")
    assert.deepStrictEqual(names(), ["join", "join"])
  }))

it.effect("R47: A join that was refused for being late is not sent again after its leave, because it would lead for no caller", () =>
  Effect.gen(function*() {
    const { names, reply, sent, store } = playStore()
    const isWanted = () => sent.length === 0
    const joined = yield* Effect.forkChild(Effect.flip(store.flights.join({ ...request, isWanted })))
    yield* reply(0, "Late")
    yield* Fiber.join(joined)
    assert.deepStrictEqual(names(), ["join"])
  }))

it.effect("R3: A join first asks for an unknown time, except through a cluster client, where it is late on purpose", () =>
  Effect.gen(function*() {
    const [own, cluster] = [
      playStore(),
      playStore({ clusterClient: { clientOfServer: () => undefined, hasSlotOf: () => true } })
    ]
    for (const { serverClock, store } of [own, cluster]) {
      serverClock.forget()
      yield* Effect.forkChild(store.flights.join({ ...request, ttlMillis: 7 }))
    }
    ;(yield* own.command(0)).reply(["8", "0"])
    assert.include((yield* own.command(1)).args, 9_001)
    assert.include((yield* cluster.command(0)).args, 1_000)
    assert.deepStrictEqual([own.names(), cluster.names()], [["plain", "join"], ["join"]])
  }))

it.effect("R36: A token that gets a cached outcome on a later connection leaves, because a copy of its join could lead", () =>
  Effect.gen(function*() {
    for (const [epoch, expected] of [[0, ["join"]], [1, ["join", "leaveFlight"]]] as const) {
      const { command, names, reply, state, store } = playStore()
      const joined = yield* Effect.forkChild(store.flights.join(request))
      yield* command(0)
      state.epoch = epoch
      yield* reply(0, "Cached", "run", "{}")
      yield* Effect.forkChild(reply(1))
      yield* Fiber.join(joined)
      assert.deepStrictEqual(names(), [...expected])
    }
  }))

it.effect("R59: A finish first learns an unknown clock, and caches nothing if the clock is lost again", () =>
  Effect.gen(function*() {
    const { command, names, reply, serverClock, store } = playStore()
    const times = { endedAt: 100, retentionMillis: 1_000, keepMillis: 1_000, staleMillis: 0 }
    serverClock.forget()
    yield* Effect.forkChild(store.flights.finish({ ...request, ...times, payload: "x", isFailure: false }))
    yield* reply(0, "Gone")
    const { args, call } = yield* command(1)
    assert.deepStrictEqual(names(), ["fetch", "finish"])
    // One millisecond for the rounding, and one for the drift.
    assert.strictEqual(args.at(-2), 5_102)
    serverClock.forget()
    assert.strictEqual(call.encode(0).args?.at(-2), 1)
  }))

it.effect("R36: A leave that was sent while the server's clock was unknown is repeated with a tombstone", () =>
  Effect.gen(function*() {
    const { command, reply, sent, serverClock, store } = playStore()
    const left = yield* Effect.forkChild(store.flights.leave(request))
    const { call } = yield* command(0)
    serverClock.forget()
    call.encode(0)
    yield* reply(0)
    yield* Effect.forkChild(reply(1))
    yield* Fiber.join(left)
    assert.deepStrictEqual(sent.slice(1).map(({ args }) => args), [["A", 6_001, 0]])
  }))

it.effect("R3, R92: A `forget` that was refused for being late is sent once more, and then fails", () =>
  Effect.gen(function*() {
    const { names, reply, store } = playStore()
    const forgotten = yield* Effect.forkChild(Effect.flip(store.flights.forget("id")))
    yield* reply(0, "Late")
    yield* reply(1, "Late")
    assert.strictEqual((yield* Fiber.join(forgotten)).reason, "Timeout")
    assert.deepStrictEqual(names(), ["dropKept", "dropKept"])
  }))

it.effect("R92: While the server's clock is unknown, the time limit of a `forget` follows the wall clock", () =>
  Effect.gen(function*() {
    const { reply, sent, serverClock, store } = playStore()
    serverClock.forget()
    yield* TestClock.setTime(3_000)
    const forgotten = yield* Effect.forkChild(store.flights.forget("id"))
    yield* reply(0, "Late")
    yield* reply(1, "Accepted")
    yield* Fiber.join(forgotten)
    assert.deepStrictEqual(sent.map(({ args }) => args.at(-1)), [4_000, 6_001])
  }))

it.effect("R92: A repeated `forget` has the latest time of its call, and its least age", () =>
  Effect.gen(function*() {
    const { command, store } = playStore()
    yield* Effect.forkChild(store.flights.forget("id", -2_000))
    // Each allows for the drift, and for the rounding.
    assert.deepStrictEqual((yield* command(0)).args, [3_021, 1_979, 0])
  }))

it.effect("R90: A `cancel` that was refused for being late is sent once more, with the same time limit", () =>
  Effect.gen(function*() {
    const { reply, sent, store } = playStore()
    const cancel = store.flights.cancel({ id: "id", token: "X", payload: "x", retentionMillis: 1, until: 1_000 })
    const cancelled = yield* Effect.forkChild(Effect.flip(cancel))
    yield* reply(0, "Late")
    yield* reply(1, "Late")
    assert.strictEqual((yield* Fiber.join(cancelled)).reason, "Timeout")
    assert.lengthOf(sent, 2)
    assert.deepStrictEqual(sent[1]?.args, sent[0]?.args)
  }))

it.effect("R36, R90: A token that gets a cancellation on a later connection leaves, because a copy of its join could lead", () =>
  Effect.gen(function*() {
    const { command, names, reply, state, store } = playStore()
    const joined = yield* Effect.forkChild(store.flights.join({ ...request, replaces: "earlier" }))
    yield* command(0)
    state.epoch = 1
    yield* reply(0, "Outcome", "1", "cancelled")
    yield* Effect.forkChild(reply(1))
    yield* Fiber.join(joined)
    assert.deepStrictEqual(names(), ["join", "leaveFlight"])
  }))
