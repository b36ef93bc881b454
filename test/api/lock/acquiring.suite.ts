/** `once` and `lock`: which caller gets the lock, in which order, and what is left behind. */
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { livenessMillisMax } from "../../../src/internal/timing/limits.js"
import type { World } from "../../support/processes.js"
import { hasEnded, isFree, newKey, untilFree, untilWaiting, withShortTtl } from "../../support/processes.js"
import { heldAside } from "./scopes.js"

export const acquiring = ({ elapse, makeServer, name, test, ttlMillis }: World): void => {
  describe(`acquiring a lock on ${name}`, () => {
    const setup = Effect.gen(function*() {
      const process = yield* makeServer
      return { key: yield* newKey, a: yield* process, b: yield* process, process }
    })

    test("A free lock is held until its scope closes", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const scope = yield* Scope.make()
        const lock = yield* Scope.provide(a.dlock.once(key, { metadata: "me" }), scope)
        assert.strictEqual(lock.key, key)
        const { holders } = yield* a.dlock.inspect(key)
        assert.deepStrictEqual(holders.map((holder) => [holder.fencingToken, holder.metadata]), [
          [lock.fencingToken, "me"]
        ])
        yield* Scope.close(scope, Exit.void)
        assert.isTrue(yield* isFree(a.dlock, key))
      }))

    test("`once` fails at once when another process holds the lock, and names the holder and the rest of its lease", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        yield* a.dlock.once(key, { metadata: "first" })
        const error = yield* Effect.flip(b.dlock.once(key))
        assert.strictEqual(error._tag, "LockAcquisitionError")
        if (error._tag !== "LockAcquisitionError") return
        assert.deepInclude({ ...error }, { key, reason: "Held", holder: "first" })
        assert.include(error.message, key)
        assert.isDefined(error.retryAfter)
        assert.strictEqual((yield* a.dlock.inspect(key)).waiting, 0)
      }))

    test("`tryLock` behaves like `once`", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        yield* a.dlock.tryLock(key, { metadata: "first" })
        for (const tries of [b.dlock.tryLock, b.dlock.once]) {
          assert.deepInclude(yield* Effect.flip(tries(key)), { key, reason: "Held", holder: "first" })
        }
      }))

    test("A process cannot acquire a lock that it holds already", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        yield* a.dlock.once(key)
        assert.strictEqual((yield* Effect.flip(a.dlock.once(key)))._tag, "LockAcquisitionError")
      }))

    test("`once` never overtakes waiters", () =>
      Effect.gen(function*() {
        const { a, b, key, process } = yield* setup
        const c = yield* process
        const scope = yield* Scope.make()
        const holder = yield* Scope.provide(a.dlock.once(key), scope)
        const waiter = yield* Effect.forkChild(b.dlock.lock(key))
        yield* untilWaiting(a.dlock, key, 1)
        yield* holder.release
        const error = yield* Effect.flip(c.dlock.once(key))
        assert.strictEqual(error._tag, "LockAcquisitionError")
        yield* Fiber.join(waiter)
      }))

    test("G1, G13: Waiters of all processes acquire a lock one after the other, in the order in which they came", () =>
      Effect.gen(function*() {
        const { a, b, key, process } = yield* setup
        const services = [a.dlock, b.dlock, (yield* process).dlock]
        const gate = yield* Deferred.make<void>()
        const order: Array<number> = []
        let inside = 0
        const enter = (i: number) =>
          Effect.gen(function*() {
            assert.strictEqual(++inside, 1)
            order.push(i)
            yield* Effect.yieldNow
            inside--
          })
        const first = yield* Effect.forkChild(a.dlock.withLock(Deferred.await(gate), key))
        yield* Effect.repeat(a.dlock.inspect(key), { until: (found) => found.holders.length === 1 })
        const fibers: Array<Fiber.Fiber<void, unknown>> = []
        for (let i = 0; i < 12; i++) {
          const service = services[i % 3] ?? a.dlock
          fibers.push(yield* Effect.forkChild(service.withLock(enter(i), key)))
          yield* untilWaiting(a.dlock, key, i + 1)
        }
        yield* Deferred.succeed(gate, void 0)
        yield* Fiber.join(first)
        yield* Effect.forEach(fibers, Fiber.join)
        assert.deepStrictEqual(order, Array.from({ length: 12 }, (_, i) => i))
        yield* untilFree(a.dlock, key)
      }))

    test("A waiter gets a released lock before its first heartbeat, in the holder's process and in another", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        // No ttl delays a waiter's heartbeat beyond a third of its liveness, so this test has to measure.
        const limit = livenessMillisMax / 4
        for (const { dlock } of [a, b]) {
          const handOver = Effect.gen(function*() {
            const holder = yield* a.dlock.once(key)
            const waiter = yield* Effect.forkChild(dlock.withLock(Effect.void, key, { reentrant: "wait" }))
            yield* untilWaiting(a.dlock, key, 1)
            yield* holder.release
            yield* Fiber.join(waiter)
          })
          const millis = Effect.map(Effect.timed(handOver), ([took]) => Duration.toMillis(took))
          // A busy machine makes some rounds slow, and a missing message all of them.
          assert.isBelow(yield* Effect.repeat(millis, { until: (took) => took < limit, times: 10 }), limit)
        }
      }))

    test("G16: A wait that reaches its limit fails with Timeout, and leaves no place in the queue", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        yield* a.dlock.once(key)
        const waiter = yield* Effect.forkChild(Effect.flip(b.dlock.lock(key, { wait: ttlMillis / 5 })))
        // On a busy machine, the wait can end before it is seen.
        yield* Effect.raceFirst(untilWaiting(a.dlock, key, 1), Fiber.await(waiter))
        yield* elapse(0.3)
        const error = yield* Fiber.join(waiter)
        assert.strictEqual(error._tag, "LockAcquisitionError")
        if (error._tag === "LockAcquisitionError") assert.strictEqual(error.reason, "Timeout")
        yield* untilWaiting(a.dlock, key, 0)
      }))

    test("An interrupted waiter leaves no place in the queue, and the next one moves up", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const holder = yield* a.dlock.once(key)
        const first = yield* Effect.forkChild(b.dlock.lock(key))
        yield* untilWaiting(a.dlock, key, 1)
        const second = yield* Effect.forkChild(b.dlock.lock(key))
        yield* untilWaiting(a.dlock, key, 2)
        yield* Fiber.interrupt(first)
        yield* untilWaiting(a.dlock, key, 1)
        yield* holder.release
        yield* Fiber.join(second)
      }))

    test("G16: Waiters that are interrupted at any moment, even during their grant, leave nothing", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        for (let round = 0; round < 40; round++) {
          const holder = yield* a.dlock.once(key)
          const waiter = yield* Effect.forkChild(b.dlock.withLock(Effect.never, key))
          if (round % 2 === 0) yield* untilWaiting(a.dlock, key, 1)
          const release = yield* Effect.forkChild(holder.release)
          for (let i = 0; i < round % 10; i++) yield* Effect.yieldNow
          yield* Fiber.interrupt(waiter)
          yield* Fiber.join(release)
          yield* untilFree(a.dlock, key)
        }
      }))

    test("A call for a free lock that is interrupted at any moment leaves nothing", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        for (let round = 0; round < 60; round++) {
          const caller = yield* Effect.forkChild(Effect.scoped(Effect.andThen(a.dlock.lock(key), Effect.never)))
          for (let i = 0; i < round; i++) yield* Effect.yieldNow
          yield* Fiber.interrupt(caller)
          yield* untilFree(a.dlock, key)
        }
      }))

    test("A call that is interrupted by a caller whose lock was granted together with its own leaves nothing", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const other = `${key}-2`
        const scope = yield* Scope.make()
        for (let round = 0; round < 10; round++) {
          const found = yield* Deferred.make<Fiber.Fiber<unknown, unknown>>()
          const first = yield* Effect.forkChild(Effect.scoped(Effect.gen(function*() {
            yield* a.dlock.lock(key)
            yield* Fiber.interrupt(yield* Deferred.await(found))
          })))
          const second = yield* Effect.forkChild(Scope.provide(a.dlock.lock(other), scope))
          yield* Deferred.succeed(found, second)
          yield* Fiber.join(first)
          const exit = yield* Fiber.await(second)
          if (Exit.isFailure(exit)) yield* untilFree(a.dlock, other)
          else yield* exit.value.release
        }
      }))

    test("R83: If its scope closes before the call or during it, the caller stops and the lock is free", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        for (const isClosedFirst of [true, false]) {
          const scope = yield* Scope.make()
          const call = Scope.provide(Effect.andThen(a.dlock.once(key), Effect.never), scope)
          if (isClosedFirst) yield* Scope.close(scope, Exit.void)
          const caller = yield* Effect.forkChild(call)
          yield* Effect.yieldNow
          yield* Scope.close(scope, Exit.void)
          const exit = yield* Fiber.await(caller)
          assert(Exit.isFailure(exit))
          // During the call, the grant can come first.
          if (isClosedFirst || !Cause.hasInterruptsOnly(exit.cause)) {
            assert.include(Cause.pretty(exit.cause), "a scope that has closed cannot hold a lock")
          }
          assert.isTrue(yield* isFree(a.dlock, key))
        }
      }))

    test("A crashed holder blocks other callers for no longer than its ttl", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        yield* heldAside(a.dlock.once(key))
        const waiter = yield* Effect.forkChild(b.dlock.lock(key))
        yield* untilWaiting(b.dlock, key, 1)
        yield* a.crash
        yield* elapse(1.2)
        assert.isTrue(yield* hasEnded(waiter))
        yield* Fiber.join(waiter)
      }))

    test("A crashed waiter does not keep later ones from the lock", () =>
      Effect.gen(function*() {
        const { a, b, key, process } = yield* withShortTtl(setup)
        const c = yield* withShortTtl(process)
        const holder = yield* a.dlock.once(key)
        yield* Effect.forkChild(b.dlock.lock(key))
        yield* untilWaiting(a.dlock, key, 1)
        const live = yield* Effect.forkChild(c.dlock.lock(key))
        yield* untilWaiting(a.dlock, key, 2)
        yield* b.crash
        yield* holder.release
        yield* elapse(1.2)
        yield* Fiber.join(live)
      }))

    test("A key that cannot name a lock fails with InvalidKeyError", () =>
      Effect.gen(function*() {
        const { a } = yield* setup
        for (const key of ["", "x".repeat(1025), "\ud800", "é".repeat(513)]) {
          assert.strictEqual((yield* Effect.flip(a.dlock.once(key)))._tag, "InvalidKeyError")
        }
      }))

    test("Keys with braces, newlines, NUL and emoji work, and each names its own lock", () =>
      Effect.gen(function*() {
        const { a, b } = yield* setup
        const unique = yield* newKey
        const keys = ["{", "}", "{}", "{a}b", "a}b{c", "{a", "a}", "a", "{a}", "\n", "\0", "🔒", "x".repeat(900), "a:b"]
          .map((key) => key + unique)
        for (const key of keys) yield* a.dlock.once(key)
        for (const key of keys) {
          assert.strictEqual((yield* b.dlock.inspect(key)).holders.length, 1)
          assert.strictEqual((yield* Effect.flip(b.dlock.once(key)))._tag, "LockAcquisitionError")
        }
      }))
  })
}
