/** Redis is down at the start or for a while, and comes back with or without its data. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Logged } from "../../support/faults.js"
import {
  atMost,
  clientOf,
  commandTimeout,
  nothingUnhandled,
  proxyTo,
  redis,
  redisWith,
  serve,
  serveCold,
  serveLogged,
  settles,
  slack,
  test,
  timed,
  ttl,
  untilConnected,
  untilOnlyFences,
  untilWaiting
} from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import { freePort } from "../../support/redisServer.js"
import { until } from "../../support/until.js"

/** The longest pause between two attempts to reconnect, 1.25 seconds, and the attempt. */
const reconnect = 1_250 + slack

/** The levels of the log lines about one connection, which report its losses and recoveries. */
const about = (lines: ReadonlyArray<Logged>, connection: string) =>
  lines.filter(({ text }) => text.includes(`"connection":"${connection}"`)).map(({ level }) => level)

describe.concurrent("a Redis that is down", () => {
  test("G8, G17: Calls fail in time if Redis is down when the layer is built, and succeed once it is up", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const port = yield* Effect.promise(freePort)
      const [{ dlock, lines }, built] = yield* timed(serveLogged(`redis://127.0.0.1:${port}`))
      atMost("down at start: layer built", built, slack)
      for (const call of [dlock.once("k"), dlock.lock("k")]) {
        const how = yield* settles("down at start", commandTimeout + slack, Effect.scoped(call))
        assert.strictEqual(how, "BackendError")
      }
      assert.deepStrictEqual(about(lines, "commands"), ["WARN"])
      assert.deepStrictEqual(about(lines, "messages"), ["WARN"])
      yield* redisWith({ port })
      const [, took] = yield* timed(Effect.retry(Effect.scoped(dlock.once("k")), { times: 100 }))
      atMost("down at start: first success once it is up", took, reconnect + commandTimeout)
      yield* until(() => about(lines, "messages").length === 2)
      assert.deepStrictEqual(about(lines, "commands"), ["WARN", "INFO"])
      assert.deepStrictEqual(about(lines, "messages"), ["WARN", "INFO"])
    }))

  describe.each(["is not there", "is frozen"])("a Redis that %s", (how) => {
    test("G54: An unreachable Redis is never reported as a held lock, however short the wait is", () =>
      Effect.gen(function*() {
        yield* nothingUnhandled
        const port = yield* Effect.promise(freePort)
        const proxy = yield* proxyTo(how === "is frozen" ? yield* redis : { port })
        const { commands, dlock, messages } = yield* serveCold(proxy.url)
        if (how === "is frozen") {
          yield* untilConnected(commands, messages)
          proxy.stall()
        }
        const semaphore = yield* dlock.semaphore("s", { permits: 2, wait: 100 })
        const readWrite = yield* dlock.readWriteLock("rw", { wait: 100 })
        for (const wait of [1, 100, 2 * commandTimeout]) {
          const calls: Record<string, Effect.Effect<unknown, { readonly _tag: string }>> = {
            lock: Effect.scoped(dlock.lock("a", { wait })),
            withLock: dlock.withLock(Effect.void, "b", { wait }),
            withMulti: dlock.withMulti(Effect.void, ["c", "d"], { wait }),
            singleton: dlock.singleton("e", Effect.void, { wait }),
            take: Effect.scoped(semaphore.take()),
            withPermits: semaphore.withPermits(1)(Effect.void),
            read: Effect.scoped(readWrite.read),
            write: Effect.scoped(readWrite.write)
          }
          yield* Effect.forEach(Object.entries(calls), ([name, call]) =>
            Effect.map(
              settles(`${how}: ${name}, wait ${wait}`, commandTimeout + slack, call),
              (tag) => assert.strictEqual(tag, "BackendError", `${name}, wait ${wait}`)
            ), { concurrency: "unbounded" })
        }
      }))
  })

  test("G22: Each connection logs an outage once when it begins and once when it ends", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      // On a busy machine, the first handshake can outlast the usual timeout, which would be logged as another outage.
      const commandTimeout = 4_000
      const { commands, dlock, lines, messages } = yield* serveLogged(proxy.url, { commandTimeout })
      yield* untilConnected(commands, messages)
      yield* dlock.withLock(Effect.void, "k")
      for (const outage of [1, 2]) {
        const attempts = proxy.totalConnections()
        proxy.refuse()
        proxy.killAll()
        yield* until(() => proxy.totalConnections() >= attempts + 8)
        assert.strictEqual(yield* settles("outage", commandTimeout + slack, dlock.inspect("k")), "BackendError")
        proxy.accept()
        yield* Effect.retry(dlock.inspect("k"), { times: 100 })
        yield* until(() => about(lines, "messages").length >= 2 * outage)
        const expected = Array.from({ length: outage }, () => ["WARN", "INFO"]).flat()
        assert.deepStrictEqual(about(lines, "commands"), expected)
        assert.deepStrictEqual(about(lines, "messages"), expected)
      }
      // The subscription fails with its connection: at most one more line for each outage.
      assert.isAtMost(lines.length, 8 + 2)
    }))

  test("An idle service without a grace works at once after Redis restarts without its data and scripts", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      const { commands, dlock } = yield* serve(server.url, { graceAfterRestart: 0 })
      const before = yield* Effect.scoped(dlock.once("k"))
      yield* Effect.promise(() => server.restart())
      yield* until(() => commands.status === "ready")
      const [after, took] = yield* timed(Effect.scoped(dlock.once("k")))
      atMost("restarted empty: once", took, slack)
      assert.isAbove(after.fencingToken, before.fencingToken)
    }))

  test("G17: A waiter acquires the lock after Redis restarts empty, and the former holder loses it", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      // A waiter keeps retrying only for as long as it counts as alive.
      const options = { ttl: 3_000 }
      const [a, b] = [yield* serve(server.url, options), yield* serve(server.url, options)]
      const held = yield* mayBeLost(a.dlock.once("k"))
      const waiter = yield* Effect.forkChild(b.dlock.lock("k"))
      yield* untilWaiting(a.dlock, "k", 1)
      yield* Effect.promise(() => server.restart())
      const [next, took] = yield* timed(Fiber.join(waiter))
      atMost("restarted empty: waiter served after the grace", took, reconnect + options.ttl / 3 + options.ttl)
      assert.isAbove(next.fencingToken, held.fencingToken)
      const lost = yield* Effect.flip(held.lost)
      assert.strictEqual(lost.reason, "Superseded")
    }))

  test("Holders and waiters keep their places when Redis restarts with its data", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      const options = { ttl: 3_000 }
      const [a, b] = [yield* serve(server.url, options), yield* serve(server.url, options)]
      const held = yield* a.dlock.once("k")
      const waiter = yield* Effect.forkChild(b.dlock.lock("k"))
      yield* untilWaiting(a.dlock, "k", 1)
      yield* Effect.promise(() => server.restart({ keepData: true }))
      // Past the renewals that had to be repeated.
      yield* Effect.sleep(options.ttl)
      yield* until(() => Effect.runPromise(a.dlock.inspect("k")), ({ grace }) => grace === undefined)
      yield* held.check
      assert.strictEqual((yield* TestEdition.poll(waiter))._tag, "None")
      const [next, took] = yield* timed(Effect.andThen(held.release, Fiber.join(waiter)))
      atMost("restarted with data: hand-over", took, slack)
      assert.isAbove(next.fencingToken, held.fencingToken)
    }))

  test("Redis remembers every granted lock when it restarts from its append-only file", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redisWith({ args: ["--appendonly", "yes", "--appendfsync", "always"] })
      const options = { ttl: 5_000 }
      const [a, b] = [yield* serve(server.url, options), yield* serve(server.url, options)]
      let fence = 0
      for (const round of [1, 2, 3]) {
        const key = `k${round}`
        const held = yield* Effect.retry(a.dlock.once(key), { times: 1_000 })
        // The server stops immediately after its reply.
        yield* Effect.promise(() => server.restart({ keepData: true }))
        const found = yield* Effect.retry(b.dlock.inspect(key), { times: 1_000 })
        assert.deepStrictEqual(found.holders.map(({ fencingToken }) => fencingToken), [held.fencingToken])
        yield* held.check
        assert.isAbove(held.fencingToken, fence)
        fence = held.fencingToken
      }
    }))

  test("Waiters acquire the lock one by one and leave nothing behind, though CLIENT KILL hits every hand-over", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      const admin = yield* clientOf(server.url)
      const services = [yield* serve(server.url), yield* serve(server.url)]
      let inside = 0
      const body = Effect.gen(function*() {
        assert.strictEqual(++inside, 1)
        yield* Effect.promise(() => admin.client("KILL", "SKIPME", "YES"))
        yield* Effect.sleep(5)
        inside--
      })
      const all = Array.from({ length: 10 }, (_, i) => services[i % 2]!)
      const [, took] = yield* timed(
        Effect.forEach(all, ({ dlock }) => dlock.withLock(body, "k", { ttl: longTtl }), { concurrency: "unbounded" })
      )
      atMost("CLIENT KILL at every hand-over: 10 hand-overs", took, all.length * 1_000)
      // A release that failed on a killed connection is retried. A grant from the queue would expire in 10 seconds.
      yield* untilOnlyFences(server.url, 6_000)
    }))
})

test("100 locks survive an outage that is shorter than their lease, without a storm of reconnects", () =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const server = yield* redis
    const proxy = yield* proxyTo(server)
    const { dlock } = yield* serve(proxy.url, { ttl: 3 * ttl })
    const locks = yield* Effect.forEach(Array.from({ length: 100 }, (_, i) => i), (i) => dlock.once(`k${i}`), {
      concurrency: "unbounded"
    })
    const connections = proxy.totalConnections()
    proxy.refuse()
    proxy.killAll()
    yield* Effect.sleep(1.5 * ttl)
    proxy.accept()
    yield* Effect.sleep(2 * ttl)
    yield* Effect.forEach(locks, (lock) => lock.check)
    // No storm: each connection pauses between two attempts, longer each time.
    assert.isAtMost(proxy.totalConnections() - connections, 20)
  }))
