/** What large outcomes cost on each topology: how long they are stored, and where their copies go. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Redis } from "ioredis"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import { connectRedis, flightKeysOf, send } from "../../store/backends.js"
import { Client, outcome } from "../../store/flights/clients.js"
import { documentedRules } from "../../support/everything.js"
import type { ServiceOptions } from "../../support/faults.js"
import { clientOf, redis, serve, test } from "../../support/faults.js"
import { needsRedis7 } from "../../support/needs.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { ask, clustered, oneEndpoint, replicated } from "./topologies.js"

const payload = "x".repeat(50_000)

/** Adds up what `count` says about each key that ends with `suffix`. */
const total = (servers: ReadonlyArray<RedisServer>, suffix: string, count: "hlen" | "zcard"): Promise<number> =>
  Effect.forEach(
    servers,
    (server) =>
      ask(server, async (client) => Promise.all((await client.keys(`*${suffix}`)).map((key) => client[count](key))))
  )
    .pipe(Effect.map((counts) => counts.flat().reduce((a, b) => a + b, 0)), Effect.runPromise)

describe("R67: Outcomes that all processes have are deleted long before their retention ends", () => {
  /** One process leads twelve flights. Three outcomes fill a batch of confirmations, so the others confirm all. */
  const share = (servers: ReadonlyArray<RedisServer>, options?: ServiceOptions, url = servers[0]!.url) =>
    Effect.gen(function*() {
      const ids = Array.from({ length: 12 }, (_, i) => `id-${i}`)
      const fleet = yield* Effect.replicateEffect(serve(url, { ttl: "1 hour", commandTimeout: 10_000, ...options }), 3)
      const followed = yield* Effect.forkChild(until(() => total(servers, ":followers", "zcard"), (n) => n === 24))
      let runs = 0
      const job = Effect.sync(() => runs++).pipe(Effect.andThen(Fiber.join(followed)), Effect.as(payload))
      const callAll = (services: typeof fleet) =>
        Effect.all(services.flatMap(({ dlock }) => ids.map((id) => dlock.fanout(id, job))), {
          concurrency: "unbounded"
        })
      yield* Effect.forkChild(callAll(fleet.slice(0, 1)))
      yield* until(() => runs === ids.length)
      for (const result of yield* callAll(fleet.slice(1))) assert.strictEqual(result, payload)
      yield* until(() => total(servers, ":outcomes", "hlen"), (stored) => stored === 0)
    })

  test("with the documented ACL", (context) =>
    Effect.gen(function*() {
      needsRedis7(context, "permissions for subcommands")
      const [server, rules] = [yield* redis, yield* documentedRules]
      yield* ask(server, (client) => client.call("ACL", "SETUSER", "app", ...rules))
      yield* share([server], {}, `redis://app:secret@127.0.0.1:${server.port}`)
    }))

  test("on a server that requires one slot", () => Effect.flatMap(oneEndpoint, (server) => share([server])))

  test("on a cluster, with our connections and with the caller's client", () =>
    Effect.gen(function*() {
      const { primaries } = yield* clustered({ args: ["--cluster-node-timeout", "15000"] })
      const cluster = { nodes: primaries.map(({ port }) => ({ host: "127.0.0.1", port })) }
      for (const isLent of [false, true]) yield* Effect.scoped(share(primaries, { cluster, isLent }))
    }))

  test("in a quorum with a server down", () =>
    Effect.gen(function*() {
      const [down, ...up] = yield* Effect.replicateEffect(redis, 3)
      yield* Effect.promise(() => down!.kill())
      yield* share(up, { quorum: [down!, ...up].map(({ url }) => url) })
    }))
})

describe("the copies of an outcome", () => {
  /** A flight that the token `leader` leads, and 40 tokens of the same process follow. */
  const followed = (url: string, options?: Parameters<typeof connectRedis>[1]) =>
    Effect.gen(function*() {
      const client = new Client(yield* connectRedis(url, options), "id")
      yield* client.join("leader")
      for (let i = 0; i < 40; i++) yield* client.join(`follower-${i}`)
      return client
    })

  const replicatedBytes = (server: RedisServer) =>
    ask(server, async (client) => Number(/master_repl_offset:(\d+)/.exec(await client.info("replication"))?.[1]))

  const finish = {
    ...{ flight: flightKeysOf("id"), token: "leader", payload, notAfter: 0, retentionMillis: 60_000 },
    ...{ keepMillis: 0, staleMillis: 0, isFailure: false, endsCache: false, endedAt: 0 }
  }

  test("R68: A replica gets one copy, and each follower gets its own in a message", () =>
    Effect.gen(function*() {
      const { primary } = yield* replicated()
      const client = yield* followed(primary.url)
      const before = yield* replicatedBytes(primary)
      yield* client.finish("leader", payload)
      assert.strictEqual(Math.floor(((yield* replicatedBytes(primary)) - before) / payload.length), 1)
      assert.deepStrictEqual((yield* client.events).map(outcome), Array(40).fill(payload))
    }))

  test("R68: The writes that follow in the same batch are replicated", () =>
    Effect.gen(function*() {
      const { primary, replicas } = yield* replicated()
      const client = yield* followed(primary.url)
      const joins = Array.from({ length: 8 }, (_, i) => client.join(`next-${i}`))
      yield* ask(primary, (admin) => admin.config("RESETSTAT"))
      yield* Effect.all([client.finish("leader", "x".repeat(1_025)), ...joins], { concurrency: "unbounded" })
      const stats = yield* ask(primary, (admin) => admin.info("commandstats"))
      const scripts = [...stats.matchAll(/cmdstat_eval\w*:calls=(\d+)/g)].map(([, calls]) => Number(calls))
      assert.isBelow(scripts.reduce((a, b) => a + b), joins.length)
      const replica = yield* clientOf(replicas[0]!.url)
      yield* until(() => replica.hget(flightKeysOf("id")[0], "#leader"), (leader) => leader === "next-0")
    }))

  test("R68: A follower that subscribes on a replica gets its message", () =>
    Effect.gen(function*() {
      const { primary, replicas } = yield* replicated()
      const [admin, subscriber] = [yield* clientOf(primary.url), yield* clientOf(replicas[0]!.url)]
      const messages = yield* joinAs(admin, subscriber, "inbox", 1)
      yield* Effect.promise(() => send(admin, Lua.finish, finish))
      yield* until(() => messages.some((message) => message.endsWith(payload)))
    }))

  test("R68: A tool that subscribes to a pattern on the primary does not count as the follower", () =>
    Effect.gen(function*() {
      const { primary, replicas } = yield* replicated()
      const [admin, tool] = [yield* clientOf(primary.url), yield* clientOf(primary.url)]
      yield* Effect.promise(() => tool.psubscribe("*"))
      const messages = yield* joinAs(admin, yield* clientOf(replicas[0]!.url), "inbox", 1)
      yield* Effect.promise(() => send(admin, Lua.finish, finish))
      yield* until(() => messages.some((message) => message.endsWith(payload)), undefined, 10_000)
    }))

  for (const [what, setRepl] of [["lacks", "redis.missing"], ["refuses", "error"]] as const) {
    test(`R68: A server that ${what} \`redis.set_repl\` sends each message once`, () =>
      Effect.gen(function*() {
        const { url } = yield* redis
        const [client, admin] = [yield* followed(url), yield* clientOf(url)]
        const lua = Lua.finish.lua.replaceAll("redis.set_repl", setRepl)
        yield* Effect.promise(() => send(admin, { ...Lua.finish, lua }, finish))
        assert.deepStrictEqual((yield* client.events).map(outcome), Array(40).fill(payload))
      }))
  }

  test("R68: Only in a cluster, followers fetch an outcome of over 8 KB whose copies exceed 256 KB", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const admin = yield* clientOf(url)
      const fetches = (inbox: string, followers: number, bytes: number) =>
        Effect.scoped(Effect.gen(function*() {
          yield* Effect.promise(() => admin.flushall())
          const messages = yield* joinAs(admin, yield* clientOf(url), inbox, followers)
          yield* Effect.promise(() => send(admin, Lua.finish, { ...finish, payload: "x".repeat(bytes) }))
          yield* until(() => messages.length === followers)
          return messages.every((message) => message.includes("stored"))
        }))
      assert.isTrue(yield* fetches("cluster~", 32, 8_193))
      assert.isFalse(yield* fetches("cluster~", 31, 8_193))
      assert.isFalse(yield* fetches("cluster~", 40, 8_192))
      assert.isFalse(yield* fetches("single", 40, 50_000))
    }))
})

/** Joins as `leader` and as some followers with this inbox. Returns the list in which their messages arrive. */
const joinAs = (admin: Redis, subscriber: Redis, inbox: string, followers: number) =>
  Effect.promise(async () => {
    const messages: Array<string> = []
    await subscriber.on("message", (_, message) => messages.push(message)).subscribe(inbox)
    for (const token of ["leader", ...Array.from({ length: followers }, (_, i) => `follower-${i}`)]) {
      await send(admin, Lua.join, {
        ...{ flight: flightKeysOf("id"), token, inbox, ttlMillis: 60_000, notAfter: Date.now() + 60_000 },
        ...{ replaces: "", rejects: "", keepMillis: 0, acceptsFailure: false, metadata: "" }
      })
    }
    return messages
  })
