/**
 * While a slot moves, its old server refuses every key that it does not have. That includes one which the running
 * script has just emptied, so the script stops halfway.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import { slotOf } from "../../src/internal/redis/driver/slots.js"
import { clientOf, patience, serveCold, test, until } from "../support/faults.js"
import { untilFound } from "../support/world.js"
import { clustered, moveSlots, stallSlot } from "./topologies.js"

/** The first primary has its slot. */
const key = "b"

const setup = (isLent = false) =>
  Effect.gen(function*() {
    const { primaries } = yield* clustered()
    const [from, to] = [primaries[0]!, primaries[1]!]
    const cluster = { nodes: [{ host: "127.0.0.1", port: from.port }] }
    const serve = serveCold("", { cluster, isLent, ttl: 9_000, commandTimeout: patience })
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
    return { a: yield* serve, b: yield* serve, keysInSlot, whileMoving, expire }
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
    const permits = [yield* semaphore.take(), yield* semaphore.take()]
    assert.strictEqual(yield* whileMoving(b.dlock.forceRelease(key, "semaphore")), 2)
    for (const { lost } of permits) assert.strictEqual((yield* Effect.flip(lost)).reason, "Revoked")
  }))

test("A finish that removes an expired result fails neither the leader nor its follower", () =>
  Effect.gen(function*() {
    const { a, b, expire, keysInSlot, whileMoving } = yield* setup()
    yield* a.dlock.fanout(key, Effect.succeed("old"), { keep: 30_000 })
    const [began, mayEnd] = [yield* Latch.make(), yield* Latch.make()]
    const job = Effect.as(Effect.andThen(began.open, mayEnd.await), "new")
    const leader = yield* Effect.forkChild(a.dlock.fanout(key, job))
    yield* began.await
    const follower = yield* Effect.forkChild(b.dlock.fanout(key, job))
    yield* until(keysInSlot, ({ length }) => length === 4)
    yield* expire("marks")
    assert.strictEqual(yield* whileMoving(Effect.andThen(mayEnd.open, Fiber.join(leader))), "new")
    assert.strictEqual(yield* Fiber.join(follower), "new")
  }))
