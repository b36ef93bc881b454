/** Which connections and replies the library trusts, on the clients that a program lends it. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { Redis as Ioredis } from "ioredis"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { atMost, clientOf, proxyTo, redis, serve, slack, test, timed } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { load } from "./clients.js"
import type { Client, Options } from "./packages/load.js"
import "./preload.js"

const isTimeout = ({ reason }: { readonly reason: string }) => reason === "Timeout"

/** A process with this client, and its warnings. */
const start = (layer: Layer.Layer<RedisLayer.Redis>, commandTimeout = 4_000) =>
  Effect.gen(function*() {
    const logged: Array<string> = []
    const service = Dlock.layerOptions({ commandTimeout }).pipe(Layer.provide(PubSubLayer.layer), Layer.provide(layer))
    const built = TestEdition.loggedTo(({ message }) => void logged.push(String(message)))(Layer.build(service))
    const dlock = Context.get(yield* built, Dlock.Dlock)
    const isFree = (key: string) => Effect.map(dlock.withLockIfAvailable(Effect.void, key), Option.isSome)
    // Effect's service replaces a silent connection only when a call has timed out on it.
    const isFreeAfterSilence = (key: string) => Effect.catchIf(isFree(key), isTimeout, () => isFree(key))
    return { dlock, isFree, isFreeAfterSilence, logged }
  })

const nodeRedis = (name: "redis" | "redis5" | "redis5.0") => (options: Options) =>
  Effect.gen(function*() {
    const client = (yield* Effect.promise(() => load(name))).createClient(options)
    client.on("error", () => {})
    yield* Effect.addFinalizer(() => Effect.sync(() => client.isOpen && client.destroy()))
    yield* Effect.promise(() => client.connect())
    return { client, layer: RedisLayer.layerNodeRedis(client) }
  })

const effectRedis = (options: Options, own?: { readonly keyPrefix: string }) =>
  Effect.gen(function*() {
    const { layer, NodeRedis } = yield* Effect.promise(() => load("@effect/platform-node/NodeRedis"))
    const { Redis } = yield* Effect.promise(() => load("effect/persistence/Redis"))
    const context = yield* Effect.orDie(Layer.build(layer(options)))
    return {
      client: (yield* Effect.provide(NodeRedis, context)).client,
      service: yield* Effect.provide(Redis, context),
      layer: Layer.provide(RedisLayer.layerEffectRedis(Redis, own), Layer.succeedContext(context))
    }
  })

/** Blocks the connection of the client until `wake` is pushed to. */
const block = (client: Client) => Effect.sync(() => void client.sendCommand(["BLPOP", "wake", "0"]).catch(() => {}))

/** Gives that many replies to the command after their own, as a client does whose queue has shifted. */
const shifting = <A extends object>(client: A, method: keyof A & string, times = 1) => {
  const send = Reflect.get(client, method) as (...args: ReadonlyArray<unknown>) => Promise<unknown>
  let last: unknown
  let left = 0
  Reflect.set(client, method, async (...args: ReadonlyArray<unknown>) => {
    const [before, shifts] = [last, left-- > 0]
    last = await send.apply(client, [...args])
    return shifts ? before : last
  })
  return Effect.sync(() => void (left = times))
}

const lenders = {
  "node-redis 6": nodeRedis("redis"),
  "node-redis 5": nodeRedis("redis5"),
  "node-redis 5.0": nodeRedis("redis5.0"),
  "Effect's service": effectRedis
}

for (const [name, lend] of Object.entries(lenders)) {
  describe.concurrent(name, () => {
    test("G1, R53: a replacement is in the database that the program has selected, and is logged", () =>
      Effect.gen(function*() {
        const { url } = yield* redis
        yield* (yield* serve(`${url}/3`, { ttl: 60_000 })).dlock.once("k")
        const { client, layer } = yield* lend({ url })
        yield* Effect.promise(() => client.select(3))
        const { isFree, isFreeAfterSilence, logged } = yield* start(layer)
        assert.isFalse(yield* isFree("k"))
        yield* block(client)
        assert.isFalse(yield* isFreeAfterSilence("k"))
        assert.isTrue(yield* isFree("other"))
        assert.lengthOf(logged.filter((line) => line.includes("in place of your client's")), 1)
        const admin = yield* clientOf(url)
        assert.deepStrictEqual((yield* Effect.promise(() => admin.info("keyspace"))).match(/db\d+/g), ["db3"])
      }))

    test("G1, R53: the locks stay in their database when the client forgets a raw SELECT", () =>
      Effect.gen(function*() {
        const server = yield* redis
        const proxy = yield* proxyTo(server)
        yield* (yield* serve(`${server.url}/3`, { ttl: 60_000 })).dlock.once("k")
        const { client, layer } = yield* lend({ url: proxy.url })
        yield* Effect.promise(() => client.sendCommand(["SELECT", "3"]))
        const { isFree } = yield* start(layer)
        assert.isFalse(yield* isFree("k"))
        const cut = proxy.cutAfter("evalsha", "request-forwarded")
        assert.isFalse(yield* isFree("k"))
        yield* Effect.promise(() => cut)
        assert.isFalse(yield* isFree("k"))
      }))

    test("G1, R53: a replacement that leads to an unrelated server is not used, and the client is used again", () =>
      Effect.gen(function*() {
        const [server, unrelated] = yield* Effect.all([redis, redis])
        const proxy = yield* proxyTo(server)
        yield* (yield* serve(server.url, { ttl: 60_000 })).dlock.once("k")
        const { client, layer } = yield* lend({ url: proxy.url })
        const { isFree, logged } = yield* start(layer)
        assert.isFalse(yield* isFree("k"))
        const admin = yield* clientOf(server.url)
        const refusals = () => logged.filter((line) => line.includes("does not lead to your client's server"))
        proxy.retarget(unrelated.port)
        // Together the rounds take longer than `commandTimeout`, which begins anew with each silence.
        for (let round = 1; round <= 4; round++) {
          yield* block(client)
          const call = yield* Effect.forkChild(isFree("k"))
          yield* until(() => refusals().length === round)
          yield* Effect.promise(() => admin.lpush("wake", ""))
          assert.isFalse(yield* Fiber.join(call))
        }
      }))

    for (const commandTimeout of [800, 2_500]) {
      test(`G17, R53: calls move to a new server behind the address after a silence of ${commandTimeout} ms`, () =>
        Effect.gen(function*() {
          const [server, successor] = yield* Effect.all([redis, redis])
          const proxy = yield* proxyTo(server)
          yield* (yield* serve(`${successor.url}/3`, { ttl: 60_000 })).dlock.once("held")
          const { client, layer } = yield* lend({ url: proxy.url })
          yield* Effect.promise(() => client.select(3))
          const { isFree } = yield* start(layer, commandTimeout)
          assert.isTrue(yield* isFree("k"))
          proxy.stall()
          proxy.heal({ leaveDead: true })
          proxy.retarget(successor.port)
          const [, took] = yield* timed(Effect.gen(function*() {
            assert.strictEqual((yield* Effect.flip(isFree("held")))._tag, "BackendError")
            assert.isFalse(yield* isFree("held"))
          }))
          atMost(`${name}: recovery on a new server`, took, commandTimeout + slack)
          assert.isTrue(yield* isFree("k"))
          // Otherwise Effect's service would wait forever for the replies of its dead connection when it closes.
          proxy.killAll()
        }))
    }

    test("G17, R53: calls move to a new server after the client has been out of step for `commandTimeout`", () =>
      Effect.gen(function*() {
        const [server, successor] = yield* Effect.all([redis, redis])
        const proxy = yield* proxyTo(server)
        const { client, layer } = yield* lend({ url: proxy.url })
        const shift = shifting(client, "sendCommand", Infinity)
        const { dlock, isFree, logged } = yield* start(layer, 1_500)
        yield* Effect.repeat(dlock.health, { until: ({ isSubscribed }) => isSubscribed })
        assert.isTrue(yield* isFree("k"))
        proxy.retarget(successor.port)
        yield* shift
        assert.strictEqual((yield* Effect.flip(isFree("k")))._tag, "BackendError")
        assert.include(logged.join(), "does not lead to your client's server")
        yield* until(() => logged.some((line) => line.includes("in place of your client's")))
        assert.isTrue(yield* isFree("other"))
      }))

    test("R53: the proof needs neither SELECT nor CLIENT, and leaves no key", () =>
      Effect.gen(function*() {
        const server = yield* redis
        const admin = yield* clientOf(server.url)
        yield* Effect.promise(() => admin.acl("SETUSER", "app", "on", ">pw", "~dlock:*", "~wake", "&*", "+@all"))
        const { client, layer } = yield* lend({ url: server.url.replace("//", "//app:pw@") })
        yield* Effect.promise(() => admin.acl("SETUSER", "app", "-select", "-client"))
        const { isFree, isFreeAfterSilence, logged } = yield* start(layer)
        yield* isFree("k")
        yield* block(client)
        assert.isTrue(yield* isFreeAfterSilence("other"))
        assert.include(logged.join(), "in place of your client's")
        assert.deepStrictEqual(yield* Effect.promise(() => admin.keys("*probe*")), [])
      }))

    test("G17, R53: a process that started while Redis refused the proof can replace its connection later", () =>
      Effect.gen(function*() {
        const server = yield* redis
        yield* (yield* serve(`${server.url}/3`, { ttl: 60_000 })).dlock.once("held")
        const admin = yield* clientOf(server.url)
        const allow = (...rules: Array<string>) => Effect.promise(() => admin.acl("SETUSER", "app", ...rules))
        yield* allow("on", ">pw", "~dlock:*", "~wake", "&*", "+@all")
        const { client, layer } = yield* lend({ url: server.url.replace("//", "//app:pw@") })
        yield* Effect.promise(() => client.select(3))
        yield* allow("-client", "-hset")
        const { isFree, isFreeAfterSilence } = yield* start(layer)
        assert.strictEqual((yield* Effect.flip(isFree("k")))._tag, "BackendError")
        yield* allow("+hset")
        for (let i = 0; i < 3; i++) assert.isTrue(yield* isFree("k"))
        yield* block(client)
        assert.isFalse(yield* isFreeAfterSilence("held"))
      }))

    test("G1, R52: the grant of another request does not count, and the library leaves the connection", () =>
      Effect.gen(function*() {
        const { url } = yield* redis
        yield* (yield* serve(url, { ttl: 60_000 })).dlock.once("held")
        const { client, layer } = yield* lend({ url })
        const shift = shifting(client, "sendCommand")
        const { dlock, isFree, logged } = yield* start(layer)
        yield* Effect.repeat(dlock.health, { until: ({ isSubscribed }) => isSubscribed })
        yield* dlock.once("free")
        yield* shift
        assert.isFalse(yield* isFree("held"))
        assert.include(logged.join(), "its replies did not match their commands")
      }))

    test("G20: a long outcome keeps the characters that span two chunks", () =>
      Effect.gen(function*() {
        const { url } = yield* redis
        const outcome = "€😀".repeat(100_000)
        const ask = (dlock: Dlock.Service, value: string) => dlock.fanout("id", Effect.succeed(value), { keep: 60_000 })
        yield* ask((yield* serve(url, { ttl: 60_000 })).dlock, outcome)
        const { dlock } = yield* start((yield* lend({ url })).layer)
        assert.isTrue((yield* ask(dlock, "not kept")) === outcome)
      }))

    test("G17: after the client has given up, calls succeed or say so", () =>
      Effect.gen(function*() {
        const proxy = yield* proxyTo(yield* redis)
        const { client, layer } = yield* lend({ url: proxy.url, socket: { reconnectStrategy: () => false } })
        const { isFree } = yield* start(layer)
        yield* isFree("k")
        proxy.killAll()
        yield* until(() => !client.isOpen)
        // The service has a pool, so the library can go on there.
        if (lend === effectRedis) return assert.isTrue(yield* isFree("k"))
        assert.include((yield* Effect.flip(isFree("k"))).message, "has given up reconnecting")
        yield* Effect.promise(() => client.connect())
        assert.isTrue(yield* isFree("k"))
      }))
  })
}

test("R52: a caller's ioredis client is replaced after a stray reply", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    yield* (yield* serve(url, { ttl: 60_000 })).dlock.once("held")
    const client = yield* clientOf(url)
    const shift = shifting(client, "evalsha", Infinity)
    const { dlock, isFree, logged } = yield* start(RedisLayer.layerClient(client))
    yield* Effect.andThen(Effect.forEach(["a", "b"], (key) => dlock.once(key)), shift)
    assert.isFalse(yield* isFree("held"))
    assert.include(logged.join(), "in place of your client's: its replies did not match")
  }))

for (const name of ["redis", "redis5"] as const) {
  test(`G17, R53: the client is used again after a stall, if Redis refuses new connections (${name})`, () =>
    Effect.gen(function*() {
      const proxy = yield* proxyTo(yield* redis)
      const { dlock, isFree } = yield* start((yield* nodeRedis(name)({ url: proxy.url })).layer, 1_500)
      yield* Effect.repeat(dlock.health, { until: ({ isSubscribed }) => isSubscribed })
      // A first lock sends a poll ahead, whose timeout would end the connection before that of the call.
      yield* isFree("first")
      proxy.refuse()
      proxy.stall()
      assert.deepInclude(yield* Effect.flip(isFree("k")), { reason: "Timeout" })
      proxy.heal({ deliver: true })
      assert.isTrue(yield* isFree("other"))
    }))

  test(`R53: while the first handshake of the client hangs, calls fail until it connects again (${name})`, () =>
    Effect.gen(function*() {
      const proxy = yield* proxyTo(yield* redis)
      proxy.stall()
      const client = (yield* Effect.promise(() => load(name))).createClient({ url: proxy.url })
      client.on("error", () => {})
      client.connect().catch(() => {})
      yield* Effect.addFinalizer(() => Effect.sync(() => client.destroy()))
      const { isFree, logged } = yield* start(RedisLayer.layerNodeRedis(client), 400)
      yield* until(() => proxy.connections() >= 2)
      proxy.heal({ leaveDead: true })
      yield* until(() => logged.some((line) => line.includes("has not shown that it is in your client's database")))
      const messageOfCall = () => Effect.runPromise(Effect.map(Effect.flip(isFree("k")), ({ message }) => message))
      yield* until(messageOfCall, (message) => message.includes("your client is still connecting"))
      proxy.killAll()
      yield* until(() => Effect.runPromise(isFree("k")))
    }))

  test(`G17: the subscriber logs in with the present password of the client (${name})`, () =>
    Effect.gen(function*() {
      const { port, url } = yield* redis
      const admin = yield* clientOf(url)
      yield* Effect.promise(() => admin.acl("SETUSER", "app", "on", ">first", "~*", "&*", "+@all"))
      // SAFETY: node-redis has these options. With `url`, it would ignore a later password itself.
      const options = { socket: { host: "127.0.0.1", port }, username: "app", password: "first" } as unknown as Options
      const { client, layer } = yield* nodeRedis(name)(options)
      const subscribed = until(() => admin.pubsub("CHANNELS"), (inboxes) => inboxes.length === 1, 5_000)
      yield* Effect.andThen(start(layer), subscribed)
      Object.assign(client.options ?? {}, { password: "second" })
      yield* Effect.promise(() => admin.acl("SETUSER", "app", "resetpass", ">second"))
      yield* Effect.andThen(Effect.promise(() => admin.client("KILL", "TYPE", "PUBSUB")), subscribed)
    }))
}

test("R52: a client that cannot be replaced is not used after a stray reply, until it returns a tag again", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    yield* (yield* serve(url, { ttl: 60_000 })).dlock.once("held")
    const client = yield* clientOf(url)
    const shift = shifting(client, "evalsha")
    const lent = Context.get(yield* Layer.build(RedisLayer.layerClient(client)), RedisLayer.Redis)
    // A connection that a program has built by hand gets no adapter.
    const { dlock, isFree } = yield* start(Layer.succeed(RedisLayer.Redis, { ...lent }))
    yield* Effect.forEach(["a", "b"], (key) => dlock.once(key))
    const call = client.call
    Reflect.set(client, "call", () => Promise.resolve("the reply to another command"))
    yield* shift
    for (const outcome of ["Unknown", "NotApplied"] as const) {
      const error = yield* Effect.flip(isFree("held"))
      assert.deepInclude({ ...error }, { reason: "Unreachable", outcome })
      assert.include(error.message, "do not match their commands")
    }
    client.call = call
    assert.isFalse(yield* Effect.retry(isFree("held"), { times: 1 }))
  }))

test("R53: the pool of Effect's service does not get back a connection in another database", () =>
  Effect.gen(function*() {
    const { client, layer, service } = yield* effectRedis({ url: (yield* redis).url })
    yield* Effect.promise(() => client.select(3))
    yield* Effect.scoped(Effect.gen(function*() {
      const { isFree, isFreeAfterSilence } = yield* start(layer)
      yield* isFree("k")
      yield* block(client)
      yield* isFreeAfterSilence("other")
    }))
    const reserved = yield* service.reserve
    assert.include(String(yield* reserved.send("CLIENT", "INFO")), " db=0 ")
  }))

test("R54: a layer that knows the client under Effect's service checks for silence, even if an earlier one did not", () =>
  Effect.gen(function*() {
    const { client, layer, service } = yield* effectRedis({ url: (yield* redis).url })
    yield* start(RedisLayer.layerEffectRedis(Effect.succeed(service)))
    const { isFree } = yield* start(layer)
    yield* isFree("k")
    yield* block(client)
    assert.isTrue(yield* isFree("other"))
  }))

test("G1: Effect's service has the keys of its client's `keyPrefix`, unless the option names another", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    yield* (yield* start((yield* lenders["node-redis 6"]({ url, keyPrefix: "app:" })).layer)).dlock.once("k")
    const isFree = (...options: Parameters<typeof effectRedis>) =>
      Effect.flatMap(Effect.flatMap(effectRedis(...options), ({ layer }) => start(layer)), ({ isFree }) => isFree("k"))
    assert.isFalse(yield* isFree({ url, keyPrefix: "app:" }))
    assert.isFalse(yield* isFree({ url }, { keyPrefix: "app:" }))
    assert.isTrue(yield* isFree({ url, keyPrefix: "app:" }, { keyPrefix: "" }))
  }))

test("the wrong client for a layer is a TypeError that names the right layer", () =>
  Effect.gen(function*() {
    const { client, service } = yield* effectRedis({ url: (yield* redis).url })
    const ioredis = new Ioredis({ lazyConnect: true })
    // SAFETY: mistakes that only a program without types can make.
    const cases = [
      [RedisLayer.layerNodeRedis(ioredis as never), "layerClient"],
      [RedisLayer.layerNodeRedis(service as never), "layerEffectRedis"],
      [RedisLayer.layerNodeRedis(undefined as never), "layer"],
      [RedisLayer.layerEffectRedis<never, never>(ioredis as never), "layerClient"],
      [RedisLayer.layerEffectRedis<never, never>(client as never), "layerNodeRedis"],
      [RedisLayer.layerEffectRedis(Effect.succeed(client as never)), "layerNodeRedis"]
    ] as const
    for (const [layer, right] of cases) {
      const exit = yield* Effect.exit(Layer.build(layer))
      const defect = Exit.isFailure(exit) ? Cause.squash(exit.cause) : undefined
      assert.instanceOf(defect, TypeError)
      assert.match(String(defect), new RegExp(`se \`RedisLayer.${right}\`$`))
    }
  }))

for (const name of ["redis", "redis5", "redis5.0"] as const) {
  test(`G26: a layer that closes while its duplicate connects leaves no connection (${name})`, () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { layer } = yield* nodeRedis(name)({ url })
      yield* Effect.scoped(Layer.build(Layer.provide(PubSubLayer.layer, layer)))
      // The server accepts connections in order, so it has seen the duplicate before this one.
      const admin = yield* clientOf(url)
      yield* until(() => admin.info("clients"), (info) => info.includes("connected_clients:2\r"), 5_000)
    }))
}
