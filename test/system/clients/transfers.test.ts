/** Long requests and replies on a slow link, on each driver. Each transfer takes twice as long as silence may last. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import { atMost, proxyTo, redis, serve, slack, test, timed } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { drivers } from "./drivers.js"

const outcome = "x".repeat(500_000)
const bytesPerSecond = 240_000
const cached = { keep: "1 minute" } as const

describe.concurrent.each(drivers)("$name", ({ connect, name }) => {
  const setup = Effect.gen(function*() {
    const server = yield* redis
    const proxy = yield* proxyTo(server)
    const slow = yield* connect(proxy.url)
    const { dlock: fast } = yield* serve(server.url, { ttl: "10 seconds", commandTimeout: "5 seconds" })
    proxy.throttle(bytesPerSecond)
    const before = proxy.totalConnections()
    const leftAlone = Effect.sync(() => assert.strictEqual(proxy.totalConnections(), before, "connections"))
    return { fast, leftAlone, proxy, slow }
  })

  test("R54: A slow upload of an outcome keeps its connection", () =>
    Effect.gen(function*() {
      const { fast, leftAlone, slow } = yield* setup
      yield* slow.fanout("f", Effect.succeed(outcome), cached)
      yield* slow.withLock(Effect.void, "behind the upload")
      assert.isTrue((yield* fast.fanout("f", Effect.succeed(""), cached)) === outcome)
      yield* leftAlone
    }))

  test("A slow download of a cached outcome keeps its connection", () =>
    Effect.gen(function*() {
      const { fast, leftAlone, slow } = yield* setup
      yield* fast.fanout("f", Effect.succeed(outcome), cached)
      assert.isTrue((yield* slow.fanout("f", Effect.succeed(""), cached)) === outcome)
      yield* leftAlone
    }))

  /** The slow process follows a run for each key, and then all of them end at once. */
  const follow = (keys: ReadonlyArray<string>, outcome: string) =>
    Effect.gen(function*() {
      const { fast, leftAlone, slow } = yield* setup
      const ends = yield* Latch.make()
      const followers = yield* Effect.forEach(keys, (key) =>
        Effect.gen(function*() {
          const leads = yield* Latch.make()
          yield* Effect.forkChild(fast.fanout(key, Effect.andThen(leads.open, Effect.as(ends.await, outcome))))
          yield* leads.await
          const follower = yield* Effect.forkChild(slow.fanout(key, Effect.succeed("")))
          yield* until(() => Effect.runPromise(fast.inspect(key, "flight")), ({ followers }) => followers === 1)
          return follower
        }))
      yield* ends.open
      for (const follower of followers) assert.isTrue((yield* Fiber.join(follower)) === outcome)
      yield* leftAlone
    })

  test("A follower's slow download keeps its connection", () => follow(["f"], outcome))

  test("A subscriber with a backlog of long messages keeps its connection", () =>
    follow(Array.from({ length: 10 }, (_, i) => `f${i}`), outcome.slice(0, 60_000)))

  test("A connection that is silent before a long upload is still replaced after about a second", () =>
    Effect.gen(function*() {
      const { proxy, slow } = yield* setup
      proxy.throttle(Infinity)
      const job = Effect.sync(() => {
        proxy.stall()
        proxy.heal({ leaveDead: true })
        return outcome
      })
      const [, took] = yield* timed(Effect.andThen(slow.fanout("f", job, cached), slow.withLock(Effect.void, "k")))
      atMost(`${name}: an upload on a silent connection`, took, 1_500 + slack)
    }))
})
