/** A lent ioredis client has the guarantees of `url`, and Sentinel has them without announcements. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type { RedisOptions } from "ioredis"
import { Cluster, Redis } from "ioredis"
import { Redis as Redis5 } from "ioredis5"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { atMost, clientOf, proxyTo, redis, serve, slack, test, timed } from "../../support/faults.js"
import { until } from "../../support/until.js"
import type { Watched } from "./topologies.js"
import { ask, clustered, replicated, watched } from "./topologies.js"

const host = "127.0.0.1"

const start = (
  commands: Layer.Layer<RedisLayer.Redis, unknown>,
  messages = PubSubLayer.layer,
  commandTimeout = 5_000
) =>
  Effect.gen(function*() {
    const logged: Array<string> = []
    const layer = Dlock.layerOptions({ commandTimeout }).pipe(Layer.provide(messages), Layer.provide(commands))
    const built = TestEdition.loggedTo(({ message }) => void logged.push(String(message)))(Layer.build(layer))
    const dlock = Context.get(yield* built, Dlock.Dlock)
    const isFree = (key: string) => Effect.map(dlock.withLockIfAvailable(Effect.void, key), Option.isSome)
    const subscribed = until(() => Effect.runPromise(dlock.health), ({ isSubscribed }) => isSubscribed, 10_000)
    return { dlock, isFree, subscribed, count: (text: string) => logged.filter((line) => line.includes(text)).length }
  })

const closing = <C extends Redis | Cluster>(client: C) =>
  Effect.acquireRelease(
    Effect.sync(() => (client.on("error", () => {}), client)),
    () => Effect.sync(() => client.disconnect())
  )

/** Fails over, and checks that the process then sees a lock which only the new primary has. */
const expectToFollow = (
  { name, replicas, sentinels }: Watched,
  isFree: (key: string) => Effect.Effect<boolean, unknown>
) =>
  Effect.gen(function*() {
    const [sentinel, next] = [yield* clientOf(sentinels[0]!.url), replicas[0]!]
    // The sentinel promotes only a replica whose `INFO` it has read.
    const known = () => sentinel.call("SENTINEL", "REPLICAS", name)
    yield* until(known, (replicas) => /flags,slave,link.*master-link-status,ok/.test(String(replicas)), 15_000)
    yield* Effect.promise(() => sentinel.call("SENTINEL", "FAILOVER", name))
    const named = () => sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)
    yield* until(named, (address) => String(address).endsWith(`,${next.port}`), 10_000)
    const [, took] = yield* timed(Effect.gen(function*() {
      yield* (yield* serve(next.url, { ttl: 60_000 })).dlock.lock("k")
      yield* until(() => Effect.runPromise(isFree("k")), (isFree) => !isFree, 6_000)
    }))
    atMost("following a failover", took, 2_000 + slack)
  })

// SAFETY: the library uses only the API that ioredis 5 and 6 have in common.
describe.each([[5, Redis5 as unknown as typeof Redis], [6, Redis]])("a lent client of ioredis %i", (_, Client) => {
  const open = (options: Omit<RedisOptions, "replyMapping">) =>
    Effect.suspend(() => closing(new Client({ host, ...options })))

  test("G17, R53: If it falls silent, the lock is kept, and calls and messages go on with the same keys", () =>
    Effect.gen(function*() {
      const proxy = yield* proxyTo(yield* redis)
      const options = { port: proxy.port, keyPrefix: "app:", enableAutoPipelining: true }
      const [client, subscriber] = [yield* open(options), yield* open(options)]
      yield* Effect.promise(() => client.select(3))
      const { count, dlock, isFree, subscribed } = yield* start(
        RedisLayer.layerClient(client),
        PubSubLayer.layerClient(subscriber)
      )
      const lock = yield* Effect.andThen(subscribed, dlock.lock("k"))
      const { stream } = client
      proxy.stall()
      proxy.heal({ leaveDead: true })
      assert.deepStrictEqual([yield* isFree("k"), yield* isFree("other")], [false, true])
      yield* lock.extend()
      yield* Effect.forkChild(dlock.withLock(Effect.void, "k", { reentrant: "wait" }))
      yield* Effect.andThen(
        until(() => count("Your own commands still use your client") === 2, undefined, 10_000),
        subscribed
      )
      assert.isTrue(client.stream === stream && !stream.destroyed)
    }))

  test("G17: Its duplicates log in with its present password", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const [admin, proxy] = [yield* clientOf(server.url), yield* proxyTo(server)]
      const allow = (password: string) =>
        Effect.promise(() => admin.acl("SETUSER", "app", "on", "resetpass", `>${password}`, "~*", "&*", "+@all"))
      yield* allow("first")
      const client = yield* open({ port: proxy.port, username: "app", password: "first" })
      const { isFree, subscribed } = yield* start(RedisLayer.layerClient(client))
      yield* subscribed
      yield* allow(client.options.password = "second")
      client.blpop("nothing", 0).catch(() => {})
      assert.isTrue(yield* isFree("k"))
      yield* allow(client.options.password = "third")
      proxy.killAll()
      assert.isTrue(yield* isFree("k"))
      yield* subscribed
    }))

  test("G17, R53: It is used again after a stall, if Redis refuses new connections", () =>
    Effect.gen(function*() {
      const proxy = yield* proxyTo(yield* redis)
      const layer = RedisLayer.layerClient(yield* open({ port: proxy.port }))
      const { isFree, subscribed } = yield* start(layer, PubSubLayer.layer, 1_500)
      // A first lock sends a poll ahead, whose timeout would end the connection before that of the call.
      yield* Effect.andThen(subscribed, isFree("first"))
      proxy.refuse()
      proxy.stall()
      assert.deepInclude(yield* Effect.flip(isFree("k")), { reason: "Timeout" })
      proxy.heal({ deliver: true })
      assert.isTrue(yield* isFree("other"))
    }))

  test("R52, R53: If it stays out of step, calls move to an unrelated server in the end", () =>
    Effect.gen(function*() {
      const proxy = yield* proxyTo(yield* redis)
      const client = yield* open({ port: proxy.port })
      const { count, isFree, subscribed } = yield* start(RedisLayer.layerClient(client), PubSubLayer.layer, 1_500)
      yield* subscribed
      proxy.retarget((yield* redis).port)
      for (const method of ["eval", "evalsha"]) Reflect.set(client, method, async () => "another reply")
      yield* Effect.flip(isFree("k"))
      yield* until(() => count("in place of") > 0, undefined, 10_000)
      assert.isTrue(yield* isFree("other"))
    }))

  test("R40, R42: It can inspect a replica, and gets no `READONLY`, to which it might react", () =>
    Effect.gen(function*() {
      const { replicas: [replica] } = yield* replicated()
      const errors: Array<string> = []
      const reconnectOnError = ({ message }: Error) => (errors.push(message), false)
      const { dlock } = yield* start(RedisLayer.layerClient(yield* open({ port: replica!.port, reconnectOnError })))
      assert.isEmpty((yield* dlock.inspect("k")).holders)
      assert.include((yield* dlock.health).servers[0], { isReplica: true })
      assert.notInclude(errors.join(), "READONLY")
    }))

  test("R40: It is left when its primary becomes a replica", () =>
    Effect.gen(function*() {
      const { primary, replicas: [replica] } = yield* replicated()
      const proxy = yield* proxyTo(primary)
      const { isFree } = yield* start(RedisLayer.layerClient(yield* open({ port: proxy.port })))
      assert.isTrue(yield* isFree("before"))
      yield* ask(replica!, (client) => client.replicaof("NO", "ONE"))
      yield* ask(primary, (client) => client.replicaof(host, replica!.port))
      proxy.retarget(replica!.port)
      assert.isTrue(yield* isFree("after"))
    }))

  test("G17: It is replaced while it waits for a silent sentinel", () =>
    Effect.gen(function*() {
      const { name, sentinels: [sentinel] } = yield* watched({ sentinels: 1 })
      const silent = yield* proxyTo(sentinel!)
      silent.stall()
      const client = yield* open({ name, sentinels: [silent, sentinel!].map(({ port }) => ({ host, port })) })
      const { isFree } = yield* start(RedisLayer.layerClient(client))
      assert.isTrue(yield* isFree("k"))
      assert.strictEqual(client.status, "connecting")
    }))

  test("G1, R64: It is used until a planned failover, which the library follows", () =>
    Effect.gen(function*() {
      const servers = yield* watched({ sentinels: 1 })
      const client = yield* open({ name: servers.name, sentinels: [{ host, port: servers.sentinels[0]!.port }] })
      const { count, isFree, subscribed } = yield* start(RedisLayer.layerClient(client))
      yield* subscribed
      assert.strictEqual(count("in place of"), 0)
      yield* expectToFollow(servers, isFree)
      assert.strictEqual(count("the sentinels name another primary"), 1)
    }))
})

describe("sentinels that announce nothing", () => {
  test("G1, R64: A failover is followed although the subscription was dead", () =>
    Effect.gen(function*() {
      const servers = yield* watched({ sentinels: 1 })
      const proxy = yield* proxyTo(servers.sentinels[0]!)
      const { isFree } = yield* start(
        RedisLayer.layerSentinel({ name: servers.name, sentinels: [{ host, port: proxy.port }] })
      )
      const subscribers = proxy.onlySubscribers()
      yield* until(() => subscribers.connections() === 2)
      subscribers.stall()
      const sentinel = yield* clientOf(servers.sentinels[0]!.url)
      sentinel.on("message", () => subscribers.heal({ leaveDead: true }))
      yield* Effect.promise(() => sentinel.subscribe("+switch-master"))
      yield* expectToFollow(servers, isFree)
    }))

  test("G1, R64: A user that may not subscribe is logged and polls, and a host name is no reason to reconnect", () =>
    Effect.gen(function*() {
      const servers = yield* watched({ sentinels: 1 })
      const [sentinel, proxy] = [servers.sentinels[0]!, yield* proxyTo(servers.primary)]
      yield* ask(sentinel, (client) => client.acl("SETUSER", "app", "on", ">pw", "resetchannels", "+@all"))
      const { count, isFree } = yield* start(RedisLayer.layerSentinel({
        ...{
          name: servers.name,
          sentinels: [{ host, port: sentinel.port }],
          sentinelUsername: "app",
          sentinelPassword: "pw"
        },
        natMap: { [`${host}:${servers.primary.port}`]: { host: "localhost", port: proxy.port } }
      }))
      yield* until(() => count("Cannot subscribe to a sentinel") > 0)
      yield* expectToFollow(servers, isFree)
      assert.deepStrictEqual([count("Cannot subscribe to a sentinel"), proxy.totalConnections()], [1, 2])
    }))
})

test("G17: A lent cluster without `socketTimeout` is logged, and its subscriber gets a new password", () =>
  Effect.gen(function*() {
    const { primaries } = yield* clustered()
    const onAll = (command: string, ...args: Array<string>) =>
      Effect.forEach(primaries, (one) => ask(one, (client) => client.call(command, ...args)))
    yield* onAll("ACL", "SETUSER", "app", "on", ">first", "~*", "&*", "+@all")
    const redisOptions = { username: "app", password: "first" }
    const cluster = yield* closing(new Cluster([{ host, port: primaries[0]!.port }], { redisOptions }))
    const { count, subscribed } = yield* start(RedisLayer.layerClient(cluster))
    yield* subscribed
    assert.strictEqual(count("has no `socketTimeout`"), 1)
    yield* onAll("ACL", "SETUSER", "app", "resetpass", ">second")
    cluster.options.redisOptions!.password = "second"
    yield* onAll("CLIENT", "KILL", "TYPE", "PUBSUB")
    yield* until(() => Effect.runPromise(onAll("PUBSUB", "CHANNELS")), (all) => all.flat().length === 1, 5_000)
  }))
