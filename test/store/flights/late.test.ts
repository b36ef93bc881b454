/** Commands that need a second step. The server answers when the test says so. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import type { Subscriber } from "../../../src/internal/redis/connection/subscriber.js"
import * as RedisFlights from "../../../src/internal/redis/redisFlights.js"
import type { Runner } from "../../../src/internal/redis/runner.js"

interface Sent {
  readonly name: string
  readonly input: unknown
  readonly reply: (raw: unknown) => void
}

/** A store, and what it has sent. */
const setup = () => {
  const sent: Array<Sent> = []
  const connection = { epoch: 0, knowsClock: true }
  const runner: Omit<Runner, "evaluate" | "exchange" | "learn"> = {
    run: (script, input, read) =>
      Effect.callback((resume) => {
        const reply = (raw: unknown) => resume(read(Result.getOrThrow(script.decode(raw))))
        sent.push({ name: script.name, input: input(), reply })
      }),
    server: Effect.die("not used here"),
    scan: () => Effect.die("not used here"),
    synchronized: () => connection.knowsClock,
    synchronize: () => Effect.void,
    serverMillis: () => 0,
    serverMillisAt: (localMillis) => 5_000 + localMillis
  }
  // SAFETY: the inbox has no reader here.
  const flightInbox = undefined as unknown as Subscriber["flightInbox"]
  const subscriber = { flightInbox, probe: Effect.void }
  return {
    connection,
    sent,
    store: RedisFlights.make({
      subscriber,
      runner,
      epoch: () => connection.epoch,
      prefix: "dlock",
      inbox: "inbox",
      commandTimeoutMillis: 5_000,
      metadata: ""
    })
  }
}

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
    const { sent, store } = setup()
    const joined = yield* Effect.forkChild(Effect.flip(store.join(request)))
    yield* Effect.yieldNow
    sent[0]?.reply(["1", "Late"])
    yield* Effect.yieldNow
    sent[1]?.reply(["1", "Late"])
    assert.strictEqual((yield* Fiber.join(joined)).reason, "Timeout")
    assert.deepStrictEqual(sent.map(({ name }) => name), ["join", "join"])
  }))

it.effect("R15: A join that was refused for being late is not sent again after its leave, because it would lead for no caller", () =>
  Effect.gen(function*() {
    const { sent, store } = setup()
    const joined = yield* Effect.forkChild(Effect.flip(store.join(request)))
    yield* Effect.forkChild(store.leave({ id: "id", token: "A" }))
    yield* Effect.yieldNow
    sent[0]?.reply(["1", "Late"])
    yield* Fiber.join(joined)
    assert.deepStrictEqual(sent.map(({ name }) => name), ["join", "leaveFlight"])
  }))

it.effect("R36: A token that gets a cached outcome on a later connection leaves, because a copy of its join could lead", () =>
  Effect.gen(function*() {
    for (const [epoch, expected] of [[0, ["join"]], [1, ["join", "leaveFlight"]]] as const) {
      const { connection, sent, store } = setup()
      yield* Effect.forkChild(store.join(request))
      yield* Effect.yieldNow
      connection.epoch = epoch
      sent[0]?.reply(["1", "Cached", "run", "{}"])
      yield* Effect.yieldNow
      assert.deepStrictEqual(sent.map(({ name }) => name), [...expected])
    }
  }))

it.effect("R59: A finish first learns an unknown clock, and caches nothing if the clock is lost again", () =>
  Effect.gen(function*() {
    for (const [knowsClock, endedAt] of [[true, 5_007], [false, 1]] as const) {
      const { connection, sent, store } = setup()
      const times = { endedAt: 7, retentionMillis: 1_000, keepMillis: 1_000, staleMillis: 0 }
      connection.knowsClock = false
      yield* Effect.forkChild(store.finish({ ...request, ...times, payload: "x", isFailure: false }))
      yield* Effect.yieldNow
      connection.knowsClock = knowsClock
      sent[0]?.reply(["1", "Gone"])
      yield* Effect.yieldNow
      assert.deepStrictEqual(sent.map(({ name }) => name), ["fetch", "finish"])
      assert.propertyVal(sent[1]?.input, "endedAt", endedAt)
    }
  }))
