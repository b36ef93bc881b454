/** A quorum of which some servers answer and others do not: what it grants, and what its refusals mean. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type { Redis as Client } from "ioredis"
import type { Dlock } from "../../../../src/index.js"
import { nothingUnhandled, proxyTo, redis, serve, serveLogged, test, timed } from "../../../support/faults.js"
import type { RedisServer } from "../../../support/redisServer.js"
import { until } from "../../../support/until.js"
import { ask } from "../topologies.js"

// Long enough for a busy machine: the tests run side by side.
const ttl = 3_000

const setup = Effect.gen(function*() {
  yield* nothingUnhandled
  const servers = yield* Effect.all([redis, redis, redis])
  const { dlock, lines } = yield* serveLogged(servers[0].url, { quorum: servers.map(({ url }) => url), ttl })
  // The first use of the servers waits for the grace.
  yield* dlock.withLock(Effect.void, "first")
  return { dlock, lines, servers }
})

/** Enough keys that each server is the first choice for some of them. */
const keysOf = (name: string, count = 9) => Array.from({ length: count }, (_, i) => `${name} ${i}`)

describe.concurrent("a quorum that has just lost its majority", () => {
  const calls: Readonly<Record<string, (dlock: Dlock.Service, key: string) => Effect.Effect<unknown, unknown>>> = {
    "`withLockIfAvailable`": (dlock, key) => dlock.withLockIfAvailable(Effect.void, key),
    "`once`": (dlock, key) => Effect.scoped(dlock.once(key)),
    "`lock` with `wait`": (dlock, key) => Effect.scoped(dlock.lock(key, { wait: 100 })),
    "`multi`": (dlock, key) => Effect.scoped(dlock.multi([key, `${key}/2`])),
    "`tryTake`": (dlock, key) =>
      Effect.scoped(Effect.flatMap(dlock.semaphore(key, { permits: 1 }), (semaphore) => semaphore.tryTake()))
  }

  test("A quorum without a majority fails calls with BackendError, and does not report a free lock as held", () =>
    Effect.gen(function*() {
      const { dlock, servers } = yield* setup
      servers[0].freeze()
      servers[1].freeze()
      const all = Object.entries(calls).flatMap(([name, call]) => keysOf("k").map((key) => [name, key, call] as const))
      const results = yield* Effect.forEach(all, ([name, key, call]) =>
        Effect.match(call(dlock, `${name} ${key}`), {
          onFailure: (error) => `${name}: ${(error as Error).name}`,
          onSuccess: (value) => `${name}: ${String(value)}`
        }), { concurrency: "unbounded" })
      assert.deepStrictEqual([...new Set(results)], Object.keys(calls).map((name) => `${name}: BackendError`))
    }))

  test("G54: A lock fails after `commandTimeout` when all servers are silent, and not after twice that time", () =>
    Effect.gen(function*() {
      const servers = yield* Effect.all([redis, redis, redis])
      const commandTimeout = 4_000
      const { dlock } = yield* serve(servers[0].url, { quorum: servers.map(({ url }) => url), ttl, commandTimeout })
      yield* dlock.withLock(Effect.void, "first")
      for (const server of servers) server.freeze()
      const [error, millis] = yield* timed(Effect.flip(Effect.scoped(dlock.once("k"))))
      assert.strictEqual(error._tag, "BackendError")
      assert.isBelow(millis, 1.75 * commandTimeout)
    }))

  test("A quorum without a majority fails calls with BackendError even if the remaining server has the lock", () =>
    Effect.gen(function*() {
      const { dlock, servers } = yield* setup
      const keys = keysOf("k")
      yield* Effect.forEach(keys, (key) => dlock.once(key, { renew: false, ttl: 60_000 }))
      servers[0].freeze()
      servers[1].freeze()
      const errors = yield* Effect.forEach(keys, (key) => Effect.flip(Effect.scoped(dlock.once(key))), {
        concurrency: "unbounded"
      })
      assert.deepStrictEqual([...new Set(errors.map(({ _tag }) => _tag))], ["BackendError"])
    }))
})

describe.concurrent("a quorum with one server that refuses", () => {
  const refusals: Readonly<Record<string, (client: Client, keys: ReadonlyArray<string>) => Promise<unknown>>> = {
    "scripts": (client) => client.call("ACL", "SETUSER", "default", "-evalsha", "-eval"),
    "the keys": (client) => client.call("ACL", "SETUSER", "default", "resetkeys", "~other:*"),
    "keys of another type": (client, keys) =>
      Promise.all(keys.flatMap((key) => [
        client.set(`dlock:lock:{${key}}:fence`, "mine"),
        client.set(`dlock:flight:{${key}}:state`, "mine")
      ]))
  }

  for (const [what, refuse] of Object.entries(refusals)) {
    test(`A quorum grants all locks, runs all flights and logs one warning when one server refuses ${what}`, () =>
      Effect.gen(function*() {
        const { dlock, lines, servers } = yield* setup
        const [, server] = servers
        const keys = keysOf("k", 30)
        yield* ask(server, (client) => refuse(client, keys))
        const fences = yield* Effect.forEach(
          keys,
          (key) => dlock.withLock((lock) => Effect.succeed(lock.fencingToken), key)
        )
        assert.strictEqual(fences.length, 30)
        yield* Effect.forEach(keys, (key) => dlock.withLockIfAvailable(Effect.void, key))
        assert.deepStrictEqual(yield* Effect.forEach(keys, (key) => dlock.fanout(key, Effect.succeed(key))), keys)
        const warnings = lines.filter(({ text }) => text.includes("refuses"))
        assert.strictEqual(warnings.length, 1, JSON.stringify(lines))
        assert.include(warnings[0]!.text, `:${server.port} cannot vote, because it refuses commands: `)
      }))
  }

  test("Waiters queue on another server of a quorum when theirs starts to refuse", () =>
    Effect.gen(function*() {
      const { dlock, servers } = yield* setup
      const keys = keysOf("k")
      const refused = yield* Deferred.make<void>()
      const turn = (key: string) => dlock.withLock(Effect.andThen(Deferred.await(refused), Effect.sleep(50)), key)
      const turns = yield* Effect.forEach([...keys, ...keys, ...keys], turn, { concurrency: "unbounded" }).pipe(
        Effect.forkChild
      )
      // If a server is slow, a waiter asks another one first. It then shows as a holder on that server alone.
      for (const key of keys) {
        yield* until(
          () => Effect.runPromise(dlock.inspect(key)),
          ({ holders, waiting }) => holders.length + waiting >= 3
        )
      }
      yield* ask(servers[1], (client) => refusals["scripts"]!(client, keys))
      yield* Deferred.succeed(refused, void 0)
      yield* Fiber.join(turns)
    }))

  const refusedBy = (count: number) =>
    Effect.gen(function*() {
      const { dlock, servers } = yield* setup
      const keys = keysOf("k", 3)
      for (const server of servers.slice(0, count)) {
        yield* ask(server, (client) => refusals["keys of another type"]!(client, keys))
      }
      const errors = yield* Effect.forEach(keys, (key) => Effect.flip(Effect.scoped(dlock.once(key))))
      for (const error of errors) {
        assert.deepInclude({ ...error }, { _tag: "BackendError", reason: "Refused" })
        assert.include(error.message, "WRONGTYPE")
      }
    })

  test("A call fails with the servers' error when two of three refuse", () => refusedBy(2))
  test("A call fails with the servers' error when all three refuse", () => refusedBy(3))
})

describe("the list of a quorum", () => {
  test("`list` shows a lock although one server refuses to scan, and fails when two do", () =>
    Effect.gen(function*() {
      const { dlock, servers } = yield* setup
      yield* dlock.lock("held")
      const list = Effect.map(Stream.runCollect(dlock.list()), (all) => Array.from(all, ({ key }) => key))
      const refuse = (server: RedisServer) => ask(server, (client) => client.call("ACL", "SETUSER", "default", "-scan"))
      yield* refuse(servers[0])
      assert.deepStrictEqual(yield* list, ["held"])
      yield* refuse(servers[2])
      assert.deepInclude({ ...yield* Effect.flip(list) }, { _tag: "BackendError", reason: "Refused" })
    }))
})

describe("a quorum behind a network that becomes slow", () => {
  test("R24: A lock is extended, acquired and released although each answer takes longer than `ttl / 20`", () =>
    Effect.gen(function*() {
      const proxies = yield* Effect.forEach(yield* Effect.all([redis, redis, redis]), proxyTo)
      const quorum = proxies.map(({ url }) => url)
      const { dlock } = yield* serve(quorum[0]!, { quorum, ttl, commandTimeout: 5_000 })
      const lock = yield* dlock.lock("held")
      for (const proxy of proxies) proxy.delay(ttl / 20)
      yield* lock.extend()
      yield* dlock.withLock(Effect.void, "other")
      yield* lock.release
    }))
})

describe("the health of a quorum", () => {
  test("`health` shows which server of a quorum does not answer", () =>
    Effect.gen(function*() {
      const { dlock, servers } = yield* setup
      const failures = Effect.map(dlock.health, ({ servers }) => servers.map(({ failure }) => failure))
      assert.deepStrictEqual(yield* failures, [undefined, undefined, undefined])
      const states: ReadonlyArray<(server: RedisServer) => Effect.Effect<unknown>> = [
        (server) => Effect.sync(() => server.freeze()),
        (server) => Effect.promise(() => server.kill())
      ]
      for (const state of states) {
        yield* state(servers[1])
        for (let i = 0; i < 2; i++) {
          const [first, second, third] = yield* failures
          assert.deepStrictEqual([first, third], [undefined, undefined])
          assert.isString(second)
        }
      }
    }))
})

describe.concurrent("`forget` on a quorum", () => {
  for (const fault of ["frozen", "down"] as const) {
    test(`G92, R55: It fails while a server is ${fault}, and deletes the outcome there when the server is back`, () =>
      Effect.gen(function*() {
        const servers = yield* Effect.all([redis, redis, redis])
        const proxy = yield* proxyTo(servers[0])
        const { dlock } = yield* serve(servers[1].url, { quorum: [proxy.url, servers[1].url, servers[2].url], ttl })
        const ids = keysOf("id", 30)
        yield* Effect.forEach(ids, (id) => dlock.fanout(id, Effect.succeed("old"), { keep: "1 hour" }))
        const cachedThere = () =>
          Effect.runPromise(ask(servers[0], async (client) => (await client.keys("dlock:flight:*:outcomes")).length))
        assert.isAbove(yield* Effect.promise(cachedThere), 0)
        if (fault === "frozen") proxy.stall()
        else {
          proxy.refuse()
          proxy.killAll()
        }
        const errors = yield* Effect.forEach(ids, (id) => Effect.flip(dlock.forget(id)), { concurrency: "unbounded" })
        for (const error of errors) {
          assert.deepInclude(error, { _tag: "BackendError", operation: "forget", outcome: "Unknown" })
          assert.include(error.message, String(proxy.port))
        }
        proxy.heal()
        proxy.accept()
        yield* until(cachedThere, (count) => count === 0)
      }))
  }
})
