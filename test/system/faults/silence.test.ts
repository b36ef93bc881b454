/** Open connections fall silent while new ones work, as when a firewall drops their state or a machine moves. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import {
  atMost,
  clientOf,
  nothingUnhandled,
  proxyTo,
  redis,
  serve,
  test,
  timed,
  untilWaiting
} from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"
import { scriptsRun } from "../../support/scripts.js"
import { until } from "../../support/until.js"

const defaults = { ttl: "10 seconds", commandTimeout: "5 seconds" } as const

const setup = Effect.gen(function*() {
  yield* nothingUnhandled
  const proxy = yield* proxyTo(yield* redis)
  const [first, second] = yield* Effect.all([serve(proxy.url, defaults), serve(proxy.url, defaults)])
  yield* first.dlock.withLock(Effect.void, "warm")
  yield* second.dlock.withLock(Effect.void, "warm")
  const forget = () => {
    proxy.stall()
    proxy.heal({ leaveDead: true })
  }
  return { first: first.dlock, second: second.dlock, forget }
})

describe.concurrent("open connections that fall silent while new ones work", () => {
  test("A free lock is acquired within 1.5 seconds after all open connections fall silent", () =>
    Effect.gen(function*() {
      const { first, forget } = yield* setup
      forget()
      const [, took] = yield* timed(first.withLock(Effect.void, "k"))
      atMost("forgotten connections: a free lock", took, 1_500)
    }))

  test("A released lock reaches a waiter in another process within 2.5 seconds after connections fall silent", () =>
    Effect.gen(function*() {
      const { first, forget, second } = yield* setup
      const lock = yield* first.once("k")
      const waiter = yield* Effect.forkChild(second.lock("k"))
      yield* untilWaiting(first, "k", 1)
      forget()
      const [, took] = yield* timed(Effect.andThen(Effect.ignore(lock.release), Fiber.join(waiter)))
      atMost("forgotten connections: hand-over", took, 2_500)
    }))

  test("A job's outcome reaches a caller in another process within 2.5 seconds after connections fall silent", () =>
    Effect.gen(function*() {
      const { first, forget, second } = yield* setup
      const [leads, ends] = yield* Effect.all([Latch.make(), Latch.make()])
      const job = Effect.andThen(leads.open, Effect.as(ends.await, 42))
      const leader = yield* Effect.forkChild(first.fanout("f", job))
      yield* leads.await
      const follower = yield* Effect.forkChild(second.fanout("f", Effect.succeed(0)))
      yield* until(() => Effect.runPromise(second.inspect("f", "flight")), ({ followers }) => followers === 1)
      forget()
      yield* ends.open
      const [values, took] = yield* timed(Effect.all([Fiber.join(leader), Fiber.join(follower)]))
      assert.deepStrictEqual(values, [42, 42])
      atMost("forgotten connections: outcome", took, 2_500)
    }))
})

test("R15: An acquire that a firewall held back on a dead connection takes no lock when it arrives late", () =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const server = yield* redis
    const proxy = yield* proxyTo(server)
    const { dlock } = yield* serve(proxy.url, defaults)
    const other = yield* serve(server.url, defaults)
    yield* dlock.withLock(Effect.void, "warm")
    let connections = 0
    const first = proxy.filter((chunk) => chunk.includes("{k}") && connections++ === 0)
    first.stall()
    yield* dlock.withLock(Effect.void, "k")
    const client = yield* clientOf(server.url)
    const scripts = () => scriptsRun(client)
    const before = yield* Effect.promise(scripts)
    first.heal({ deliver: true })
    yield* until(scripts, (count) => count > before)
    yield* Effect.scoped(other.dlock.once("k"))
  }))

const busy: ReadonlyArray<readonly [how: string, begin: (server: RedisServer) => Effect.Effect<() => void>]> = [
  ["frozen", (server) =>
    Effect.sync(() => {
      server.freeze()
      return server.thaw
    })],
  [
    "accepting no writes (CLIENT PAUSE)",
    ({ url }) =>
      Effect.scoped(Effect.flatMap(clientOf(url), (client) =>
        Effect.as(
          Effect.promise(() => client.call("CLIENT", "PAUSE", 2_500, "WRITE")),
          () => {}
        )))
  ]
]

describe.concurrent.each(busy)("a server that is %s for 2.5 seconds", (_, begin) => {
  test("A service keeps its connections to a busy server, and its calls succeed when the server answers again", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      const { commands, dlock, messages } = yield* serve(server.url, defaults)
      const lock = yield* dlock.once("held")
      yield* Effect.forkChild(dlock.lock("held", { reentrant: "wait" }))
      yield* untilWaiting(dlock, "held", 1)
      const streams = [commands.stream, messages.stream]
      const end = yield* begin(server)
      const call = yield* Effect.forkChild(dlock.withLock(Effect.void, "free"))
      yield* Effect.sleep(2_300)
      assert.strictEqual((yield* TestEdition.poll(call))._tag, "None")
      end()
      yield* Fiber.join(call)
      yield* lock.release
      assert.isTrue(commands.stream === streams[0] && messages.stream === streams[1])
    }))
})
