/** The connections to sentinels. The tests run one at a time, because they watch the whole process. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Redis } from "ioredis"
import { Redis as Redis5 } from "ioredis5"
import { vi } from "vitest"
import { PubSubLayer, RedisLayer } from "../../../src/index.js"
import { nothingUnhandled, proxyTo, serveCold, test, untilConnected } from "../../support/faults.js"
import type { Proxy } from "../../support/proxy.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { ask, watched } from "./topologies.js"

const host = "127.0.0.1"

/** Fails the test if ioredis prints an error that nobody listens to. */
const nothingPrinted = Effect.acquireRelease(
  Effect.sync(() => vi.spyOn(console, "error")),
  (spy) =>
    Effect.sync(() => {
      const printed = [...spy.mock.calls]
      spy.mockRestore()
      assert.deepStrictEqual(printed, [])
    })
)

const untilSubscribers = (sentinel: RedisServer, count: number) =>
  until(
    () => Effect.runPromise(ask(sentinel, (client) => client.client("LIST", "TYPE", "PUBSUB"))),
    (list) => String(list).split("sub=1 psub").length - 1 === count,
    10_000
  )

const failOver = (sentinel: RedisServer, name: string) =>
  ask(sentinel, (client) => client.call("SENTINEL", "FAILOVER", name))

/** The old primary closes its connections only after ten seconds, so an earlier move shows that the client was told. */
const untilAt = (client: Redis, { port }: RedisServer) =>
  until(() => client.status === "ready" && client.stream.remotePort === port, undefined, 6_000)

/** Waits until the clients have given up several connections. */
const untilRetried = (proxy: Proxy) => {
  const before = proxy.totalConnections()
  return until(() => proxy.totalConnections() >= before + 3, undefined, 10_000)
}

const silentAfterReset = (proxy: Proxy) =>
  Effect.gen(function*() {
    proxy.stall()
    proxy.killAll()
    yield* untilRetried(proxy)
    proxy.heal({ leaveDead: true })
  })

const closingAtOnce = (proxy: Proxy) =>
  Effect.gen(function*() {
    proxy.refuse()
    proxy.killAll()
    yield* untilRetried(proxy)
    proxy.accept()
  })

const refusingToSubscribe = (proxy: Proxy, sentinel: RedisServer) =>
  Effect.gen(function*() {
    yield* ask(sentinel, (client) => client.acl("SETUSER", "default", "-subscribe"))
    proxy.killAll()
    yield* until(
      () => Effect.runPromise(ask(sentinel, (client) => client.acl("LOG"))),
      (log) => JSON.stringify(log).includes("subscribe")
    )
    yield* ask(sentinel, (client) => client.acl("SETUSER", "default", "+subscribe"))
    proxy.killAll()
  })

/** A connection of the library for messages, beside a client of the caller that never connects. */
const beside = (Client: typeof Redis) => (options: RedisLayer.SentinelOptions) =>
  Effect.gen(function*() {
    const { name, sentinels } = options
    const client = new Client({
      ...{ name, sentinels: [...sentinels], lazyConnect: true },
      ...{ failoverDetector: true, sentinelReconnectStrategy: () => 100 }
    })
    const layer = Layer.provide(PubSubLayer.layer, RedisLayer.layerClient(client))
    return [Context.get(yield* TestEdition.silent(Layer.build(layer)), PubSubLayer.PubSub).client]
  })

const ways = {
  "`layerSentinel`": (sentinel: RedisLayer.SentinelOptions) =>
    Effect.map(serveCold("", { sentinel }), ({ commands, messages }) => [commands, messages]),
  // SAFETY: the library uses only the API that ioredis 5 and 6 have in common.
  "the duplicate of a caller's ioredis 5": beside(Redis5 as unknown as typeof Redis)
}

describe.each(Object.entries(ways))("%s", (_, connect) => {
  test("G17: No fault of a sentinel ends the process or prints an error, and a failover is still noticed", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      yield* nothingPrinted
      const { name, replicas, sentinels } = yield* watched({ sentinels: 1 })
      const sentinel = sentinels[0]!
      const proxy = yield* proxyTo(sentinel)
      const clients = yield* connect({ name, sentinels: [{ host, port: proxy.port }] })
      yield* untilSubscribers(sentinel, clients.length)
      for (const fault of [silentAfterReset, closingAtOnce, refusingToSubscribe]) {
        yield* fault(proxy, sentinel)
        yield* untilSubscribers(sentinel, clients.length)
      }
      yield* failOver(sentinel, name)
      for (const client of clients) yield* untilAt(client, replicas[0]!)
    }))
})

test("Sentinels that were not listed are watched too, through `natMap`, until the layer closes", () =>
  Effect.gen(function*() {
    const { name, sentinels } = yield* watched({ sentinels: 2 })
    const [listed, other] = [sentinels[0]!, sentinels[1]!]
    const proxy = yield* proxyTo(other)
    const natMap = { [`${host}:${other.port}`]: { host, port: proxy.port } }
    const { close } = yield* serveCold("", { sentinel: { name, sentinels: [{ host, port: listed.port }], natMap } })
    for (const sentinel of sentinels) yield* untilSubscribers(sentinel, 2)
    assert.strictEqual(proxy.onlySubscribers().connections(), 2)
    yield* close
    for (const sentinel of sentinels) yield* untilSubscribers(sentinel, 0)
  }))

test("With `failoverDetector: false`, no connection subscribes to a sentinel", () =>
  Effect.gen(function*() {
    const { name, sentinels } = yield* watched({ sentinels: 1 })
    const proxy = yield* proxyTo(sentinels[0]!)
    const sentinel = { name, sentinels: [{ host, port: proxy.port }], failoverDetector: false }
    const { commands, dlock, messages } = yield* serveCold("", { sentinel })
    yield* untilConnected(commands, messages)
    yield* Effect.scoped(dlock.once("k"))
    // One lookup for each of the two connections.
    assert.strictEqual(proxy.totalConnections(), 2)
  }))
