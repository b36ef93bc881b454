/**
 * While a slot moves, its old server refuses every key that it does not have. That includes one which the running
 * script has just emptied, so the script stops halfway.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import { execFile, execFileSync } from "node:child_process"
import { promisify } from "node:util"
import { Dlock } from "../../../src/index.js"
import { slotOf } from "../../../src/internal/redis/driver/slots.js"
import { clientOf, patience, serveCold, test } from "../../support/faults.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import { untilFound, untilFree, untilWaiting } from "../../support/processes.js"
import { ensureRedisServer } from "../../support/redisServer.js"
import { findProgram } from "../../support/tools.js"
import { until } from "../../support/until.js"
import { clustered, moveSlots, stallSlot } from "./topologies.js"

/** The first primary has its slot. */
const key = "b"

const setup = (isLent = false, commandTimeout = patience) =>
  Effect.gen(function*() {
    // With a shorter timeout, a primary on a busy machine can seem to have failed.
    const { primaries, replicas } = yield* clustered({ args: ["--cluster-node-timeout", "5000"] })
    const [from, to] = [primaries[0]!, primaries[1]!]
    const cluster = { nodes: [{ host: "127.0.0.1", port: from.port }] }
    // A first call can overtake the poll of the grace, and is then sent again. Its tombstone would keep a key from
    // becoming empty, so that call goes to another slot of the server.
    const serve = Effect.tap(
      serveCold("", { cluster, isLent, ttl: 9_000, commandTimeout }),
      ({ dlock }) => dlock.withLock(Effect.void, "f")
    )
    const source = yield* clientOf(from.url)
    const keysInSlot = () => source.cluster("GETKEYSINSLOT", slotOf(key), 100)

    /** Begins the move before the call, and ends it once the call has emptied a key. */
    const whileMoving = <A, E, R>(call: Effect.Effect<A, E, R>) =>
      Effect.gen(function*() {
        const before = yield* Effect.promise(keysInSlot)
        yield* stallSlot(from, to, slotOf(key))
        const calling = yield* Effect.forkChild(call)
        yield* until(keysInSlot, ({ length }) => length < before.length)
        yield* moveSlots(from, to, [slotOf(key)])
        return yield* Fiber.join(calling)
      })

    /** Lets the entries of a sorted set expire, which no script notices before the next call. */
    const expire = (part: string) =>
      Effect.promise(async () => {
        const set = (await keysInSlot()).find((name) => name.endsWith(part))!
        for (const entry of await source.zrange(set, "0", "-1")) await source.zadd(set, 1, entry)
      })

    /** The grants that scripts publish from now on. A waiter would also find its grant with a heartbeat. */
    const watchGrants = Effect.gen(function*() {
      const [subscriber, grants] = [yield* clientOf(from.url), new Array<string>()]
      subscriber.on("pmessage", (_pattern, _channel, message) => message.includes(`"granted"`) && grants.push(message))
      return yield* Effect.as(Effect.promise(() => subscriber.psubscribe("*")), grants)
    })
    const servers = { from, to, third: primaries[2]!, replica: replicas[0]! }
    return { ...servers, a: yield* serve, b: yield* serve, source, watchGrants, keysInSlot, whileMoving, expire }
  })

for (const isLent of [false, true]) {
  test(`A call that removes an expired holder gets its permit, on ${isLent ? "a lent client" : "own connections"}`, () =>
    Effect.gen(function*() {
      const { a, b, whileMoving } = yield* setup(isLent)
      const semaphore = yield* a.dlock.semaphore(key, { permits: 2, ttl: "10 minutes", reentrant: "wait" })
      yield* semaphore.take()
      // A ticket stays in Redis after its process has ended.
      const brief = yield* b.dlock.semaphore(key, { permits: 2, ttl: 5_000 })
      yield* Effect.flatMap(brief.take(), ({ handOver }) => handOver)
      yield* b.close
      yield* until(() => Effect.runPromise(semaphore.available), (permits) => permits === 1)
      assert.strictEqual(yield* whileMoving(semaphore.withPermits(1)(Effect.succeed("ran"))), "ran")
    }))
}

test("A release that serves the last waiter succeeds, and the waiter gets its permit", () =>
  Effect.gen(function*() {
    const { a, keysInSlot, whileMoving } = yield* setup()
    const semaphore = yield* a.dlock.semaphore(key, { permits: 2, reentrant: "wait" })
    const both = yield* semaphore.take(2)
    const waiter = yield* Effect.forkChild(semaphore.withPermits(1)(Effect.succeed("ran")))
    yield* until(keysInSlot, (names) => names.some((name) => name.endsWith(":order")))
    yield* whileMoving(both.release)
    assert.strictEqual(yield* Fiber.join(waiter), "ran")
  }))

test("A forced release of the last holders notifies them, and returns their number", () =>
  Effect.gen(function*() {
    const { a, b, whileMoving } = yield* setup()
    // No renewal comes before the test's time is up.
    const semaphore = yield* a.dlock.semaphore(key, { permits: 2, ttl: "10 minutes", reentrant: "wait" })
    yield* untilFound(Effect.orDie(a.dlock.health), ({ isSubscribed }) => isSubscribed)
    const permits = [yield* mayBeLost(semaphore.take()), yield* mayBeLost(semaphore.take())]
    assert.strictEqual(yield* whileMoving(b.dlock.forceRelease(key, "semaphore")), 2)
    for (const { lost } of permits) assert.strictEqual((yield* Effect.flip(lost)).reason, "Revoked")
  }))

test("A finish that removes an expired result serves the leader and its follower with one run", () =>
  Effect.gen(function*() {
    const { a, b, expire, keysInSlot, whileMoving } = yield* setup()
    yield* a.dlock.fanout(key, Effect.succeed("old"), { keep: 30_000 })
    const [began, mayEnd] = [yield* Latch.make(), yield* Latch.make()]
    let runs = 0
    const job = Effect.map(Effect.andThen(began.open, mayEnd.await), () => ++runs === 1 ? "new" : "again")
    const leader = yield* Effect.forkChild(a.dlock.fanout(key, job))
    yield* began.await
    const follower = yield* Effect.forkChild(b.dlock.fanout(key, job))
    yield* until(keysInSlot, ({ length }) => length === 4)
    yield* expire("marks")
    assert.strictEqual(yield* whileMoving(Effect.andThen(mayEnd.open, Fiber.join(leader))), "new")
    assert.strictEqual(yield* Fiber.join(follower), "new")
  }))

test("G92: A finish that removes an expired result does not lose a `forget`", () =>
  Effect.gen(function*() {
    const { a, b, expire, keysInSlot, whileMoving } = yield* setup()
    const [began, mayEnd] = [yield* Latch.make(), yield* Latch.make()]
    const untilFollowed = until(keysInSlot, (names) => names.some((name) => name.endsWith("followers")))
    yield* Effect.all([a, b].map(({ dlock }) => dlock.fanout(key, Effect.asVoid(untilFollowed))), { concurrency: 2 })
    const old = Effect.as(Effect.andThen(began.open, mayEnd.await), "old")
    yield* Effect.andThen(Effect.forkChild(a.dlock.fanout(key, old)), began.await)
    yield* Effect.andThen(Effect.forkChild(b.dlock.fanout(key, Effect.succeed("new"))), untilFollowed)
    yield* Effect.provideService(Dlock.forget(key), Dlock.Dlock, b.dlock)
    const later = yield* Effect.forkChild(a.dlock.fanout(key, Effect.succeed("new")))
    yield* expire("marks")
    assert.strictEqual(yield* whileMoving(Effect.andThen(mayEnd.open, Fiber.join(later))), "new")
  }))

for (const script of ["leave", "acquire"]) {
  test(`R44: A stopped \`${script}\` announces the grant that it has written`, () =>
    Effect.gen(function*() {
      const { a, b, keysInSlot, source, watchGrants, whileMoving } = yield* setup()
      yield* untilFound(Effect.orDie(b.dlock.health), ({ isSubscribed }) => isSubscribed)
      const options = { permits: 2, ttl: "10 minutes", reentrant: "wait" } as const
      const [own, other] = [yield* a.dlock.semaphore(key, options), yield* b.dlock.semaphore(key, options)]
      const [held, grants] = [yield* mayBeLost(own.take(2)), yield* watchGrants]
      const waiter = yield* Effect.forkChild(other.withPermits(1)(Effect.succeed("ran")))
      yield* untilWaiting(a.dlock, key, 1, "semaphore")
      const record = (yield* Effect.promise(keysInSlot)).find((name) =>
        !name.endsWith(":order") && name.includes("sem")
      )!
      const afterExpiry = Effect.andThen(Effect.promise(() => source.hdel(record, "#1")), Effect.asVoid(own.take()))
      yield* whileMoving<void, unknown, Scope.Scope>(script === "leave" ? held.release : afterExpiry)
      assert.strictEqual(yield* Fiber.join(waiter), "ran")
      yield* until(() => grants.length > 0)
    }))
}

for (const isLent of [false, true]) {
  const on = isLent ? "a lent client" : "own connections"
  test(`R41: After a failover, a process repeats its releases there and on no other primary, on ${on}`, () =>
    Effect.gen(function*() {
      const { a, keysInSlot, replica, source, third } = yield* setup(isLent)
      const [promoted, bystander] = [yield* clientOf(replica.url), yield* clientOf(third.url)]
      yield* a.dlock.withLock(Effect.void, "{a}released")
      const lock = yield* a.dlock.lock(key, { ttl: "10 minutes" })
      const record = (yield* Effect.promise(keysInSlot)).find((name) => name.includes(":lock:"))!
      const held = yield* Effect.promise(() => source.dumpBuffer(record))
      yield* lock.release
      yield* Effect.promise(async () => {
        // The replica will look as if it had missed the release.
        await source.restore(record, 600_000, held, "REPLACE")
        await source.wait(1, 0)
        await bystander.slowlog("RESET")
        await bystander.config("SET", "slowlog-log-slower-than", "0")
        await promoted.cluster("FAILOVER", "TAKEOVER")
      })
      yield* untilFree(a.dlock, key)
      yield* a.dlock.withLock(Effect.void, "{a}later")
      const commands = String(yield* Effect.promise(() => bystander.slowlog("GET", 128)))
      assert.deepStrictEqual([commands.includes("later"), commands.includes("released")], [true, false])
    }))
}

test("After an interrupted move, calls for the slot fail until `redis-cli --cluster fix`", ({ skip }) => {
  const cli = findProgram("redis-cli", "valkey-cli")
  skip(cli === undefined, "Needs redis-cli on the PATH")
  return Effect.gen(function*() {
    const { a, from, to } = yield* setup(false, 5_000)
    const call = a.dlock.withLock(Effect.succeed("ran"), key)
    yield* Effect.andThen(call, stallSlot(from, to, slotOf(key)))
    assert.instanceOf(yield* Effect.flip(call), Dlock.BackendError)
    yield* Effect.promise(() => promisify(execFile)(cli!, ["--cluster", "fix", `127.0.0.1:${from.port}`]))
    assert.strictEqual(yield* call, "ran")
  })
})

test("An atomic slot migration fails no call, and keeps a lock", ({ skip }) => {
  const version = execFileSync(ensureRedisServer(), ["--version"], { encoding: "utf8" })
  const isValkey = version.startsWith("Valkey")
  const isOlder = /v=(\S+)/.exec(version)![1]!.localeCompare(isValkey ? "9" : "8.4", "en", { numeric: true }) < 0
  skip(isOlder, "Needs Redis 8.4 or Valkey 9")
  return Effect.gen(function*() {
    const { a, keysInSlot, source, to } = yield* setup()
    const [lock, target, slot] = [yield* a.dlock.lock(key), yield* clientOf(to.url), slotOf(key)]
    yield* Effect.promise(async () =>
      isValkey
        ? source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", await target.cluster("MYID"))
        : target.call("CLUSTER", "MIGRATION", "IMPORT", slot, slot)
    )
    const calls = Effect.forever(a.dlock.withLock(Effect.sleep(5), `{${key}}other`))
    yield* Effect.raceFirst(calls, until(keysInSlot, ({ length }) => length === 0))
    yield* Effect.andThen(lock.extend(), lock.release)
  })
})
