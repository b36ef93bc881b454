/** G114: layers on one pair of connections do not disturb each other, and their subscriptions do not pile up. */
import { describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Cluster, Redis } from "ioredis"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { atMost, redis, test, timed, untilWaiting } from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { addressesOf, ask, clustered, watched } from "../servers/topologies.js"
import { clients } from "./clients.js"
import "./preload.js"

type Connections = Layer.Layer<RedisLayer.Redis | PubSubLayer.PubSub, unknown>

interface Setup {
  readonly url: string
  readonly servers: ReadonlyArray<RedisServer>
  readonly connections: Connections
}

const lent = <Client extends Redis | Cluster>(create: () => Client) =>
  Effect.acquireRelease(Effect.sync(create), (client) => Effect.sync(() => client.disconnect()))

const shared = (commands: Layer.Layer<RedisLayer.Redis, unknown>): Connections =>
  Layer.provideMerge(PubSubLayer.layer, commands)

const onOne = (connect: (url: string) => Effect.Effect<Connections, never, Scope.Scope>) =>
  Effect.flatMap(
    redis,
    (server) => Effect.map(connect(server.url), (connections): Setup => ({ ...server, servers: [server], connections }))
  )

const onCluster = (connect: (url: string, port: number) => Effect.Effect<Connections, never, Scope.Scope>) =>
  Effect.flatMap(clustered(), ({ primaries, replicas }) => {
    const url = `redis+cluster://${addressesOf(primaries)}`
    const servers = [...primaries, ...replicas]
    return Effect.map(connect(url, primaries[0]!.port), (connections): Setup => ({ url, servers, connections }))
  })

const byUrl = (url: string) => Effect.succeed(shared(RedisLayer.layer({ url })))

const kinds: Readonly<Record<string, Effect.Effect<Setup, never, Scope.Scope>>> = {
  "the library's own client": onOne(byUrl),
  "a caller's ioredis": onOne((url) =>
    Effect.map(lent(() => new Redis(url)), (one) => shared(RedisLayer.layerClient(one)))
  ),
  "a caller's subscriber": onOne((url) =>
    Effect.map(
      lent(() => new Redis(url)),
      (one) => Layer.merge(PubSubLayer.layerClient(one), RedisLayer.layer({ url }))
    )
  ),
  ...Object.fromEntries(
    Object.entries(clients).map(([name, layer]) => [name, onOne((url) => Effect.succeed(shared(layer({ url }))))])
  ),
  Sentinel: Effect.flatMap(watched(), ({ name, primary, sentinels }) => {
    const url = `redis+sentinel://${addressesOf(sentinels)}/${name}`
    return Effect.map(byUrl(url), (connections) => ({ url, servers: [primary], connections }))
  }),
  "a cluster": onCluster(byUrl),
  "a caller's cluster": onCluster((_, port) =>
    Effect.map(lent(() => new Cluster([{ host: "127.0.0.1", port }])), (one) => shared(RedisLayer.layerClient(one)))
  )
}

const setUp = (kind: Effect.Effect<Setup, never, Scope.Scope>) =>
  Effect.gen(function*() {
    const { connections, servers, url } = yield* kind
    const context = yield* Layer.build(connections)
    const open = (prefix: string) =>
      Effect.gen(function*() {
        const scope = yield* Scope.fork(yield* Effect.scope)
        const built = yield* Effect.provide(Layer.buildWithScope(Dlock.layerOptions({ prefix }), scope), context)
        const dlock = Context.get(built, Dlock.Dlock)
        yield* until(() => Effect.runPromise(dlock.health), ({ isSubscribed }) => isSubscribed)
        return { close: Scope.close(scope, Exit.void), dlock, prefix }
      })
    const channels = Effect.forEach(servers, (server) => ask(server, (client) => client.pubsub("CHANNELS", "*inbox*")))
    const untilSubscribed = (...prefixes: ReadonlyArray<string>) =>
      until(
        async () => (await Effect.runPromise(channels)).flat().map((name) => /\w+/.exec(String(name))![0]).sort(),
        (found) => found.join() === prefixes.join()
      )
    /** Without a message, a waiter or a follower would need its next heartbeat, which comes after 3.3 seconds. */
    const getsMessages = ({ dlock, prefix }: Effect.Success<ReturnType<typeof open>>) =>
      Effect.gen(function*() {
        const other = yield* Dlock.Dlock
        const [lock, { complete }] = [yield* other.lock("k"), yield* other.push("id", () => Effect.void)]
        const calls = [
          dlock.withLock(Effect.void, "k", { reentrant: "wait" }),
          dlock.fanout("id", Effect.die("not shared"))
        ]
        const waiting = yield* Effect.forkScoped(Effect.all(calls, { concurrency: 2 }))
        yield* untilWaiting(other, "k", 1)
        yield* until(() => Effect.runPromise(other.inspect("id", "flight")), ({ followers }) => followers === 1)
        yield* Effect.andThen(lock.release, complete(Exit.void))
        atMost(prefix, (yield* timed(Fiber.join(waiting)))[1], 1_500)
      }).pipe(Effect.scoped, Effect.provide(Dlock.layerRedis({ url, prefix })))
    return { getsMessages, open, untilSubscribed }
  })

describe.each(Object.entries(kinds))("G114: on %s", (_, kind) => {
  test("Layers that open together all get their messages, also after one has closed", () =>
    Effect.gen(function*() {
      const { getsMessages, open, untilSubscribed } = yield* setUp(kind)
      const [a, b, c] = yield* Effect.all([open("a"), open("b"), open("c")], { concurrency: 3 })
      yield* untilSubscribed("a", "b", "c")
      yield* Effect.forEach([a, b, c], getsMessages)
      yield* c.close
      yield* Effect.forEach([a, b], getsMessages)
    }))

  test("Layers that open and close in turn leave no subscriptions, and do not disturb one that stays", () =>
    Effect.gen(function*() {
      const { getsMessages, open, untilSubscribed } = yield* setUp(kind)
      const stays = yield* open("a")
      for (let visit = 0; visit < 12; visit++) yield* (yield* open(`tenant${visit % 3}`)).close
      const last = yield* open("b")
      yield* untilSubscribed("a", "b")
      yield* Effect.forEach([stays, last], getsMessages)
    }))
})
