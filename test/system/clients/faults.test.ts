/**
 * Faults, on each client. test/system/faults has many more, and runs on another client as well:
 * `CLIENT="node-redis 6" npx vitest run test/system/faults`.
 */
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { getEventListeners } from "node:events"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import {
  atMost,
  clientOf,
  nothingUnhandled,
  proxyTo,
  redis,
  serve,
  slack,
  test,
  timed,
  untilOnlyFences,
  untilWaiting
} from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import * as Separate from "../../support/process.js"
import { keysInUse } from "../../support/redisSpy.js"
import { callOf } from "../../support/scripts.js"
import { until } from "../../support/until.js"
import { replicated } from "../servers/topologies.js"
import { clients, load } from "./clients.js"
import "./preload.js"
import type { Client } from "./packages/load.js"

const commandTimeout = 1_000

/** Longer than a client takes to find a dead connection and to connect again. */
const ttl = 3_000

/** How long a waiter can take without messages: one heartbeat and its reply. */
const withoutMessages = 1_000 + slack

/** Sooner than a heartbeat or a failed probe can make a waiter ask. */
const byMessage = 200

for (const [name, layer] of Object.entries(clients)) {
  /** One process of an application. Its messages can use a different url than its commands. */
  const connect = (url: string, messagesUrl = url) =>
    Effect.gen(function*() {
      const commands = layer({ url })
      const messages = Layer.provide(PubSubLayer.layer, messagesUrl === url ? commands : layer({ url: messagesUrl }))
      const service = Layer.provide(Separate.layer({ ttl, commandTimeout }), Layer.merge(commands, messages))
      const dlock = Context.get(yield* Layer.build(service), Dlock.Dlock)
      yield* Effect.retry(Effect.repeat(dlock.health, { until: ({ isSubscribed }) => isSubscribed }), { times: 100 })
      return dlock
    })

  /** How long a waiter in one process takes to acquire a lock that the other process releases. */
  const handOver = (from: Dlock.Service, to: Dlock.Service) =>
    Effect.gen(function*() {
      const scope = yield* Scope.make()
      yield* Scope.provide(from.once("handed over"), scope)
      const waiter = yield* Effect.forkChild(Effect.scoped(to.lock("handed over")))
      yield* untilWaiting(from, "handed over", 1)
      const [, took] = yield* timed(Effect.andThen(Scope.close(scope, Exit.void), Fiber.join(waiter)))
      return took
    })

  const setup = Effect.gen(function*() {
    yield* nothingUnhandled
    const server = yield* redis
    const proxy = yield* proxyTo(server)
    const other = yield* serve(server.url, { ttl })
    return { server, proxy, admin: yield* clientOf(server.url), other: other.dlock }
  })

  // This test runs alone, because a call that begins too late fails.
  test(`G17: ${name}: calls that begin shortly before a dead connection is replaced succeed`, () =>
    Effect.gen(function*() {
      const { proxy } = yield* setup
      const dlock = yield* connect(proxy.url)
      yield* Effect.scoped(dlock.once("k"))
      proxy.stall()
      proxy.heal({ leaveDead: true })
      // The oldest call times out unless the client detects the dead connection first.
      const oldest = yield* Effect.forkChild(Effect.exit(Effect.scoped(dlock.once("k"))))
      yield* Effect.sleep(commandTimeout * 0.7)
      yield* Effect.forEach(["a", "b"], (key) => Effect.scoped(dlock.once(key)), { concurrency: 2 })
      yield* Fiber.join(oldest)
    }))

  describe.concurrent(name, () => {
    test("G2, G17: a lock outlasts a restart of Redis with its data, and waiters are served after it", () =>
      Effect.gen(function*() {
        const { server } = yield* setup
        const dlock = yield* connect(server.url)
        const lock = yield* dlock.once("k", { ttl: longTtl })
        const waiter = yield* Effect.forkChild(Effect.scoped(dlock.lock("k", { reentrant: "wait" })))
        yield* untilWaiting(dlock, "k", 1)
        yield* Effect.promise(() => server.restart({ keepData: true }))
        yield* Effect.retry(lock.check, { times: 100 })
        // The client may still be connecting. Then the library repeats the release.
        yield* Effect.ignore(lock.release)
        const [, took] = yield* timed(Fiber.join(waiter))
        atMost(`${name}: a waiter after a restart and its grace`, took, 2 * ttl)
      }))

    test("G1: locks stay exclusive while all connections are killed again and again, and nothing is left", () =>
      Effect.gen(function*() {
        const { admin, other, server } = yield* setup
        const dlock = yield* connect(server.url)
        let inside = 0
        let entered = 0
        const enter = Effect.sync(() => {
          entered++
          assert.strictEqual(++inside, 1)
        })
        const use = Effect.andThen(enter, Effect.ensuring(Effect.sleep(5), Effect.sync(() => inside--)))
        const contend = (from: Dlock.Service) =>
          Effect.forkChild(
            Effect.forever(Effect.catchTags(Effect.scoped(Effect.andThen(from.lock("k", { ttl: longTtl }), use)), {
              BackendError: () => Effect.void,
              LockAcquisitionError: () => Effect.void
            }))
          )
        const fibers = yield* Effect.forEach([dlock, dlock, other], contend)
        for (let round = 0; round < 10; round++) {
          yield* Effect.sleep(100)
          yield* Effect.promise(() => admin.client("KILL", "SKIPME", "YES"))
        }
        yield* until(() => entered > 20)
        yield* Effect.forEach(fibers, Fiber.interrupt)
        yield* untilOnlyFences(server.url, 2 * ttl)
      }))

    test("G8, G17: a half-open connection fails calls in time, and is replaced", () =>
      Effect.gen(function*() {
        const { proxy } = yield* setup
        const dlock = yield* connect(proxy.url)
        proxy.stall()
        const [error, took] = yield* timed(Effect.flip(Effect.scoped(dlock.once("k"))))
        assert.strictEqual(error._tag, "BackendError")
        atMost(`${name}: a call on a half-open connection`, took, commandTimeout + slack)
        proxy.heal({ leaveDead: true })
        const [, again] = yield* timed(Effect.retry(Effect.scoped(dlock.once("k")), { times: 100 }))
        atMost(`${name}: a call after a half-open connection`, again, 3_000)
      }))

    for (const which of ["first", "later"]) {
      test(`G53: a ${which} call to a replica fails with READONLY, and the next succeeds once it is a primary`, () =>
        Effect.gen(function*() {
          const { admin, server } = yield* setup
          const dlock = yield* connect(server.url)
          if (which === "later") yield* Effect.scoped(dlock.once("k"))
          yield* Effect.promise(() => admin.replicaof("127.0.0.1", 1))
          const error = yield* Effect.flip(Effect.scoped(dlock.once("k")))
          assert.deepInclude({ ...error }, { reason: "RefusedForNow" })
          // R40: the first call follows a poll of the grace, whose refusal can end the socket before the call's reply.
          if (which === "later") assert.deepInclude({ ...error }, { outcome: "NotApplied" })
          assert.include(error.message, "READONLY")
          yield* Effect.promise(() => admin.replicaof("NO", "ONE"))
          yield* Effect.scoped(dlock.once("k"))
        }))
    }

    test("scripts are loaded again after SCRIPT FLUSH, even while a lock is held", () =>
      Effect.gen(function*() {
        const { admin, other, server } = yield* setup
        const dlock = yield* connect(server.url)
        for (let round = 0; round < 3; round++) {
          yield* Effect.promise(() => admin.script("FLUSH"))
          atMost(`${name}: hand-over without scripts`, yield* handOver(other, dlock), withoutMessages)
        }
      }))

    test("G9: a silent subscriber delays a waiter by a heartbeat, and is replaced", () =>
      Effect.gen(function*() {
        const { other, proxy, server } = yield* setup
        const dlock = yield* connect(server.url, proxy.url)
        yield* handOver(other, dlock)
        proxy.onlySubscribers().stall()
        atMost(`${name}: hand-over without messages`, yield* handOver(other, dlock), withoutMessages)
        proxy.onlySubscribers().heal({ leaveDead: true })
        const took = yield* Effect.repeat(handOver(other, dlock), { until: (took) => took <= byMessage, times: 20 })
        atMost(`${name}: hand-over after the subscriber was replaced`, took, byMessage)
      }))

    test("G1, R15: a copy of an acquire that Redis gets after the leave does nothing", () =>
      Effect.gen(function*() {
        const { other, proxy } = yield* setup
        const dlock = yield* connect(proxy.url)
        yield* Effect.scoped(dlock.once("k"))
        const acquires = proxy.filter(callOf(Lua.acquire))
        acquires.stallUp()
        const exit = yield* Effect.exit(Effect.timeout(Effect.scoped(dlock.once("k", { ttl: longTtl })), 200))
        assert.isTrue(Exit.isFailure(exit))
        // The client considers the connection dead, and sends the leave on the next one.
        yield* Effect.retry(dlock.inspect("k"), { times: 100 })
        acquires.heal({ deliver: true })
        yield* Effect.sleep(100)
        assert.deepStrictEqual((yield* other.inspect("k")).holders, [])
      }))
  })
}

/** A service with custom options on a node-redis client. */
const onNodeRedis = (url: string, options: Dlock.Options) => {
  const layer = clients["node-redis 6"]!({ url })
  return Dlock.layerOptions(options).pipe(Layer.provide(PubSubLayer.layer), Layer.provide(layer))
}

test("G1, R49: the option `replicas` works on node-redis: a replica confirms a lock, or the call fails", () =>
  Effect.gen(function*() {
    const { primary, replicas } = yield* replicated()
    const options = { replicas: { count: 1, timeout: 3_000 } }
    const context = yield* Layer.build(onNodeRedis(primary.url, options))
    const { withLock } = Context.get(context, Dlock.Dlock)
    yield* withLock(Effect.void, "k")
    yield* Effect.promise(() => replicas[0]!.stop())
    const error = yield* Effect.flip(withLock(Effect.void, "k"))
    assert.deepInclude({ ...error }, { reason: "Unconfirmed", outcome: "Unknown" })
  }))

test("G9: a dead connection of node-redis is replaced after a second, however long `commandTimeout` is", () =>
  Effect.gen(function*() {
    const proxy = yield* proxyTo(yield* redis)
    const context = yield* Layer.build(onNodeRedis(proxy.url, { commandTimeout: "10 seconds" }))
    const { withLock } = Context.get(context, Dlock.Dlock)
    yield* withLock(Effect.void, "k")
    proxy.stall()
    proxy.heal({ leaveDead: true })
    const [, took] = yield* timed(withLock(Effect.void, "k"))
    atMost("node-redis: a free lock on a dead connection", took, 1_500 + slack)
  }))

test("R15: an acquire without an answer leaves a tombstone, as node-redis can change its connection without an event", () =>
  Effect.gen(function*() {
    const server = yield* redis
    const proxy = yield* proxyTo(server)
    const context = yield* Layer.build(onNodeRedis(proxy.url, { ttl, commandTimeout: 5_000 }))
    const { inspect, withLock } = Context.get(context, Dlock.Dlock)
    yield* withLock(Effect.void, "k")
    proxy.delay(50)
    yield* Effect.ignore(Effect.timeout(withLock(Effect.void, "k"), 20))
    // Redis answers it after the leave.
    assert.deepStrictEqual((yield* inspect("k")).holders, [])
    assert.isNotEmpty(yield* Effect.promise(() => keysInUse(server.url)))
  }))

test("a client that is not connected fails calls at once, and says what to do", () =>
  Effect.gen(function*() {
    const { createClient } = yield* Effect.promise(() => load("redis"))
    const layer = RedisLayer.layerNodeRedis(createClient({ url: "redis://127.0.0.1:1" }))
    const service = Layer.provide(Layer.provide(Dlock.layer, PubSubLayer.layer), layer)
    const error = yield* Effect.flip(Effect.provide(Dlock.withLock(Effect.void, "k"), service))
    assert.deepInclude({ ...error }, { reason: "Unreachable", outcome: "NotApplied" })
    assert.include(error.message, "is not connected. Call its `connect` method first")
  }))

test("a node-redis cluster client is a defect that names the right layer", () =>
  Effect.gen(function*() {
    const { createCluster } = yield* Effect.promise(() => load("redis"))
    // SAFETY: a mistake that only a program without types can make.
    const client = createCluster({ rootNodes: [{ url: "redis://127.0.0.1:1" }] }) as Client
    const exit = yield* Effect.exit(Effect.scoped(Layer.build(RedisLayer.layerNodeRedis(client))))
    assert.include(String(Exit.isFailure(exit) && Cause.squash(exit.cause)), "use `RedisLayer.layerCluster`")
  }))

for (const name of ["redis", "redis5", "redis5.0"] as const) {
  test(`${name}: attempts to reconnect leave no listeners on the abort signal of a duplicate`, () =>
    Effect.gen(function*() {
      const server = yield* redis
      yield* Effect.promise(() => server.stop())
      const { createClient } = yield* Effect.promise(() => load(name))
      const client = createClient({ url: server.url })
      const duplicate = client.duplicate.bind(client)
      const listenersAtFailure: Array<number> = []
      client.duplicate = (options: { readonly socket: { readonly signal: AbortSignal } }) => {
        const another = duplicate(options)
        another.on("error", () => listenersAtFailure.push(getEventListeners(options.socket.signal, "abort").length))
        return another
      }
      yield* Layer.build(Layer.provide(PubSubLayer.layer, RedisLayer.layerNodeRedis(client)))
      yield* until(() => listenersAtFailure.length, (failures) => failures >= 4)
      assert.deepStrictEqual(listenersAtFailure.slice(3, 4), listenersAtFailure.slice(0, 1))
    }))
}
