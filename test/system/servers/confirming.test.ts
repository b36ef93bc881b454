/** Locks that replicas must confirm, and what happens when they do not. */
import { assert, describe } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Redis as Client } from "ioredis"
import { documentedRules, refusedBy } from "../../support/everything.js"
import type { ServiceOptions } from "../../support/faults.js"
import {
  atMost,
  clientOf,
  connected,
  nothingUnhandled,
  now,
  proxyTo,
  redisWith,
  serve,
  serveClients,
  slack,
  test,
  timed,
  untilOnlyFences,
  untilWaiting
} from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import type { RedisServer } from "../../support/redisServer.js"
import { commandCounts } from "../../support/redisSpy.js"
import { until, waitFor } from "../../support/until.js"
import { ask, clustered, follow, replicated, watched } from "./topologies.js"

const ttl = 3_000
const timeout = 600
const confirmed = { ttl, replicas: { count: 1, timeout } }

/** Waits until that many replicas confirm a write. A primary may send them nothing for a second after the sync. */
const untilConfirmed = (primary: RedisServer, count: number, key = "any") =>
  ask(primary, (client) =>
    waitFor(
      async () => {
        await client.set(key, "", "PX", 1)
        return client.wait(count, 100)
      },
      10_000,
      (confirmed) => confirmed === count
    ))

/** Waits until the replicas have acknowledged every write. A WAIT without its own write would then succeed. */
const untilAcknowledged = (primary: RedisServer) =>
  ask(primary, (client) =>
    waitFor(async () => {
      const info = await client.info("replication")
      const all = /^master_repl_offset:(\d+)/m.exec(info)?.[1]
      return info.match(/\boffset=\d+/g)?.every((offset) => offset === `offset=${all}`)
    }, 10_000))

// The metric covers the whole process, so this test runs first and alone.
test("The metric dlock_connected counts the connection that waits for replicas as `replicas`", () =>
  Effect.gen(function*() {
    const { primary } = yield* replicated({ replicas: 1 })
    yield* untilConfirmed(primary, 1)
    const { dlock } = yield* serve(primary.url, confirmed)
    yield* Effect.scoped(dlock.once("k"))
    assert.deepStrictEqual(yield* connected, { commands: 1, messages: 1, replicas: 1 })
  }))

describe.concurrent("a lock that replicas have to confirm", () => {
  const setup = Effect.gen(function*() {
    yield* nothingUnhandled
    const { primary, replicas } = yield* replicated({ replicas: 2 })
    yield* untilConfirmed(primary, 2)
    const careful = yield* serve(primary.url, confirmed)
    const careless = yield* serve(primary.url, { ttl })
    return {
      ...{ primary, careful, careless },
      freeze: Effect.sync(() => replicas.forEach((replica) => replica.freeze())),
      thaw: Effect.sync(() => replicas.forEach((replica) => replica.thaw()))
    }
  })

  test("R49: An acquire fails while the replicas are frozen, and leaves the lock free for the next caller", () =>
    Effect.gen(function*() {
      const { careful, careless, freeze, primary, thaw } = yield* setup
      yield* untilAcknowledged(primary)
      yield* freeze
      const [error, took] = yield* timed(Effect.flip(Effect.scoped(careful.dlock.once("k", { ttl: longTtl }))))
      assert.deepInclude(error, { _tag: "BackendError", operation: "once", reason: "Unconfirmed" })
      atMost("replicas frozen: who asks is told", took, timeout + slack)
      const [, free] = yield* timed(Effect.scoped(careless.dlock.lock("k", { ttl: longTtl })))
      atMost("replicas frozen: the next has it", free, slack)
      yield* untilOnlyFences(primary.url)
      yield* thaw
      yield* Effect.scoped(careful.dlock.once("k"))
    }))

  test("R49: A waiter fails if it is granted the lock while the replicas are frozen", () =>
    Effect.gen(function*() {
      const { careful, careless, freeze } = yield* setup
      const held = yield* careless.dlock.once("k")
      const waiter = yield* Effect.forkChild(Effect.flip(Effect.scoped(careful.dlock.lock("k"))))
      yield* untilWaiting(careless.dlock, "k", 1)
      yield* freeze
      const [error, took] = yield* timed(Effect.andThen(held.release, Fiber.join(waiter)))
      assert.deepInclude(error, { _tag: "BackendError", operation: "lock", reason: "Unconfirmed" })
      atMost("replicas frozen: who waits is told", took, timeout + slack)
      const [, free] = yield* timed(Effect.scoped(careless.dlock.lock("k")))
      atMost("replicas frozen: the next in line has it", free, slack)
    }))

  test("R49: A holder loses its lock before the next one acquires it if replicas do not confirm its renewals", () =>
    Effect.scoped(Effect.gen(function*() {
      const { careful, careless, freeze } = yield* setup
      const held = yield* careful.dlock.once("k")
      yield* Effect.sleep(ttl)
      yield* held.check
      const lost = yield* Effect.forkChild(Effect.map(Effect.flip(held.lost), (error) => [error, now()] as const))
      const next = yield* Effect.forkChild(Effect.map(careless.dlock.lock("k"), () => now()))
      yield* untilWaiting(careless.dlock, "k", 1)
      yield* freeze
      assert.strictEqual((yield* Effect.flip(held.extend())).reason, "Unconfirmed")
      const [[error, lostAt], took] = yield* timed(Fiber.join(lost))
      assert.strictEqual(error.reason, "Unreachable")
      atMost("replicas frozen: the holder is told", took, ttl)
      atMost("replicas frozen: overlap", lostAt - (yield* Fiber.join(next)), 0)
    })))

  test("A confirmed lock is handed over at once, and concurrent acquires share their WAIT commands", () =>
    Effect.gen(function*() {
      const { careful, primary } = yield* setup
      // The library duplicates the caller's client to send WAIT.
      const other = yield* serveClients(yield* clientOf(primary.url), yield* clientOf(primary.url), confirmed)
      const held = yield* careful.dlock.once("k")
      const waiter = yield* Effect.forkChild(other.dlock.lock("k"))
      yield* untilWaiting(careful.dlock, "k", 1)
      const [next, took] = yield* timed(Effect.andThen(held.release, Fiber.join(waiter)))
      atMost("replicas: hand-over", took, slack)
      assert.isAbove(next.fencingToken, held.fencingToken)
      const { wait: before = 0 } = yield* Effect.promise(() => commandCounts(primary.url))
      const keys = Array.from({ length: 64 }, (_, i) => `many-${i}`)
      yield* Effect.forEach(keys, (key) => careful.dlock.once(key), { concurrency: "unbounded" })
      const { wait: after = 0 } = yield* Effect.promise(() => commandCounts(primary.url))
      assert.isAtMost(after - before, 8)
    }))

  test("R49, R51: Locks that one command has granted are confirmed by one WAIT", () =>
    Effect.gen(function*() {
      const { careful, primary } = yield* setup
      yield* Effect.scoped(careful.dlock.once("first"))
      const { wait: before = 0 } = yield* Effect.promise(() => commandCounts(primary.url))
      yield* Effect.forEach(["a", "b", "c"], (key) => careful.dlock.once(key, { ttl: "1 minute" }), { concurrency: 3 })
      const { wait: after = 0 } = yield* Effect.promise(() => commandCounts(primary.url))
      assert.strictEqual(after - before, 1)
    }))

  test("An acquire fails if the connection for WAIT closes, or if the primary becomes a replica meanwhile", () =>
    Effect.gen(function*() {
      const { careful, careless, freeze, primary, thaw } = yield* setup
      const asks = (client: Client) =>
        client.client("LIST").then((list) => /id=(\d+) .* cmd=wait/.exec(String(list))?.[1])
      yield* freeze
      const first = yield* Effect.forkChild(Effect.flip(Effect.scoped(careful.dlock.once("k"))))
      yield* ask(
        primary,
        async (client) => client.call("CLIENT", "KILL", "ID", String(await waitFor(() => asks(client))))
      )
      assert.strictEqual((yield* Fiber.join(first)).reason, "Unconfirmed")
      yield* Effect.scoped(careless.dlock.lock("k"))
      const second = yield* Effect.forkChild(Effect.flip(Effect.scoped(careful.dlock.once("k"))))
      yield* ask(primary, async (client) => {
        await waitFor(() => asks(client))
        await client.replicaof("127.0.0.1", 1)
      })
      const [error, took] = yield* timed(Fiber.join(second))
      assert.strictEqual(error.reason, "Unconfirmed")
      atMost("replicas: the primary is one itself", took, slack)
      yield* ask(primary, (client) => client.replicaof("NO", "ONE"))
      yield* thaw
      yield* Effect.retry(Effect.scoped(careful.dlock.once("k")), { times: 100 })
    }))

  test("A confirmed lock is still renewed when the primary is out of memory", () =>
    Effect.gen(function*() {
      const { careful, primary } = yield* setup
      const held = yield* careful.dlock.once("k")
      yield* ask(primary, (client) => client.config("SET", "maxmemory", "1"))
      yield* Effect.sleep(1.5 * ttl)
      yield* held.check
      yield* ask(primary, (client) => client.config("SET", "maxmemory", "0"))
    }))

  test("The option `replicas` needs only one permission beyond the minimal ACL", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { primary } = yield* replicated()
      yield* untilConfirmed(primary, 1)
      const rules = [...yield* documentedRules, "+wait"]
      yield* ask(primary, (client) => client.acl("SETUSER", "app", "on", ...rules))
      const { dlock } = yield* serve(primary.url.replace("//", "//app:secret@"), confirmed)
      yield* Effect.scoped(dlock.lock("k"))
      assert.deepStrictEqual(yield* ask(primary, refusedBy), [])
      yield* ask(primary, (client) => client.acl("SETUSER", "app", "-wait"))
      assert.match((yield* Effect.flip(Effect.scoped(dlock.lock("k")))).message, /NOPERM.*'wait'/)
    }))

  test("In a cluster, a lock is confirmed by the replicas of the primary that stores it", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { primaries, replicas } = yield* clustered()
      // One in each third of the slots.
      const [first, second, last] = ["b", "c", "a"] as const
      yield* Effect.forEach([first, second, last], (key, i) => untilConfirmed(primaries[i]!, 1, key))
      const cluster = { nodes: primaries.map(({ port }) => ({ host: "127.0.0.1", port })) }
      const { dlock } = yield* serve("", { cluster, ...confirmed })
      yield* Effect.scoped(dlock.multi([first, last]))
      replicas[0]!.freeze()
      assert.strictEqual((yield* Effect.flip(Effect.scoped(dlock.once(first)))).reason, "Unconfirmed")
      yield* Effect.scoped(dlock.once(last))
      const error = yield* Effect.flip(Effect.scoped(dlock.multi([first, last])))
      assert.deepInclude(error, { _tag: "BackendError", reason: "Unconfirmed" })
      replicas[0]!.thaw()
      yield* Effect.scoped(dlock.multi([first, last]))
    }))

  test("A former primary that keeps its connections confirms locks as a replica of the new one", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { primary, replicas: [replica] } = yield* replicated()
      yield* untilConfirmed(primary, 1)
      const endpoint = yield* proxyTo(primary)
      const { dlock } = yield* serve(endpoint.url, { ...confirmed, commandTimeout: 5_000 })
      const held = yield* dlock.once("k", { ttl: 30_000 })
      yield* ask(replica!, (client) => client.replicaof("NO", "ONE"))
      endpoint.retarget(replica!.port)
      yield* follow(primary, replica!)
      yield* untilConfirmed(replica!, 1)
      yield* Effect.scoped(dlock.lock("other"))
      yield* held.extend()
    }))

  test("The replicas of the new primary confirm locks after a failover, and a held lease continues", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { name, primary, sentinels } = yield* watched({ replicas: 2 })
      yield* untilConfirmed(primary, 2)
      const sentinel = { name, sentinels: sentinels.map(({ port }) => ({ host: "127.0.0.1", port })) }
      const { dlock } = yield* serve("", { sentinel, ...confirmed, ttl: 30_000, commandTimeout: 2_000 })
      const held = yield* dlock.once("k")
      yield* Effect.promise(() => primary.kill())
      // The release of an unconfirmed attempt can arrive after the next attempt. It must arrive long before the ttl
      // ends.
      const other = Effect.scoped(dlock.lock("other", { wait: 10_000 }))
      yield* Effect.retry(other, { while: ({ _tag }) => _tag === "BackendError" })
      yield* Effect.retry(held.extend(), { while: ({ _tag }) => _tag === "BackendError" })
    }))
})

describe.concurrent("a client that is cut off with the old primary, while a replica is promoted", () => {
  const setup = (args: ReadonlyArray<string>) =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const primary = yield* redisWith({ args: ["--repl-diskless-sync-delay", "0", ...args] })
      const replica = yield* redisWith()
      const between = yield* proxyTo(primary)
      yield* follow(replica, { ...primary, port: between.port })
      yield* untilConfirmed(primary, 1)
      return { between, primary, replica }
    })

  /** The milliseconds for which the cut-off holder overlaps with the next one. Infinity if it is never notified. */
  const overlap = (options: ServiceOptions, args: ReadonlyArray<string> = []) =>
    Effect.gen(function*() {
      const { between, primary, replica } = yield* setup(args)
      const first = yield* serve(primary.url, { ttl, ...options })
      const held = yield* first.dlock.once("k")
      if (options.replicas === undefined) {
        yield* until(() => Effect.runPromise(ask(replica, (client) => client.exists("dlock:lock:{k}:fence"))))
      }
      const lost = yield* Effect.forkChild(Effect.map(Effect.flip(held.lost), () => now()))
      between.stall()
      yield* ask(replica, (client) => client.replicaof("NO", "ONE"))
      const second = yield* serve(replica.url, { ttl })
      yield* second.dlock.lock("k")
      const from = now()
      return yield* Effect.map(Effect.timeoutOption(Fiber.join(lost), 2 * ttl), (to) =>
        to._tag === "None" ? Infinity : to.value - from)
    }).pipe(Effect.scoped)

  test("G80, R49: With `replicas`, a holder on a cut-off primary loses its lock before the next one acquires it", () =>
    Effect.gen(function*() {
      atMost("cut off, `replicas`: overlap", yield* overlap(confirmed), 0)
    }))

  test("With min-replicas-to-write, a lock from before the partition overlaps for at most ttl / 3, the allowed lag and 2 seconds", () =>
    Effect.gen(function*() {
      // Redis measures the lag in whole seconds, and checks it once a second.
      const args = ["--min-replicas-to-write", "1", "--min-replicas-max-lag", "1"]
      atMost("cut off, `min-replicas-max-lag 1`: overlap", yield* overlap({}, args), ttl / 3 + 3_000 + slack)
    }))

  test("With min-replicas-to-write, a primary stops within the lag and 2 seconds, but its last grants overlap for their ttl", () =>
    Effect.gen(function*() {
      const { between, primary, replica } = yield* setup([
        "--min-replicas-to-write",
        "1",
        "--min-replicas-max-lag",
        "3"
      ])
      const first = yield* serve(primary.url, { ttl: 100_000 })
      between.stall()
      // A lease also runs while the machine starves this process, which `now` leaves out.
      const [cutAt, reallyCutAt] = [now(), performance.now()]
      const held = yield* first.dlock.once("k")
      yield* ask(replica, (client) => client.replicaof("NO", "ONE"))
      yield* ask(
        primary,
        (client) => waitFor(async () => /min_slaves_good_slaves:0/.test(await client.info("replication")))
      )
      atMost("cut off, `min-replicas-max-lag 3`: the last write", now() - cutAt, 5_000 + slack)
      const second = yield* serve(replica.url, { ttl })
      yield* second.dlock.once("k")
      assert.isAbove(Duration.toMillis(yield* held.remaining), 0.98 * 100_000 - (performance.now() - reallyCutAt))
    }))

  test("A holder on a cut-off primary keeps its lock indefinitely if no replica is required", () =>
    Effect.gen(function*() {
      assert.strictEqual(yield* overlap({}), Infinity)
    }))
})
