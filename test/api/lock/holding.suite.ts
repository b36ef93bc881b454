/** What holds for a lock that is held: renewal, loss, release, fencing; and for the effect that runs under it. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { inspect } from "node:util"
import { Dlock } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { hasEnded, isFree, newKey, untilFree, untilWaiting, withShortTtl } from "../../support/processes.js"
import { heldAside } from "./scopes.js"

export const holding = ({ elapse, makeServer, name, servers: count, test, ttlMillis }: World): void => {
  describe(`holding a lock on ${name}`, () => {
    const setup = Effect.gen(function*() {
      const process = yield* makeServer
      return { key: yield* newKey, a: yield* process, b: yield* process }
    })
    const lostReason = (exit: Exit.Exit<unknown, unknown>): unknown => {
      const error = Exit.isFailure(exit) ? Option.getOrUndefined(Cause.findErrorOption(exit.cause)) : undefined
      return error !== null && typeof error === "object" && "reason" in error ? error.reason : error
    }

    test("G47: An effect fails if the server had lost its lock, or had granted it to another caller, by the end", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const semaphore = yield* a.dlock.semaphore(key, { permits: 2 })
        const readWrite = yield* a.dlock.readWriteLock(key)
        type Form = (body: Effect.Effect<string>) => Effect.Effect<unknown, unknown>
        const forms: ReadonlyArray<readonly [Form, Dlock.Kind]> = [
          [(body) => a.dlock.withLock(body, key), "lock"],
          [(body) => a.dlock.withMulti(body, [key, `${key}-2`]), "lock"],
          [semaphore.withPermits(1), "semaphore"],
          [semaphore.withPermitsIfAvailable(1), "semaphore"],
          [readWrite.withRead, "readWriteLock"],
          [readWrite.withWrite, "readWriteLock"]
        ]
        for (const [form, kind] of forms) {
          const passedOn = kind === "lock" ? Effect.scoped(Effect.asVoid(b.dlock.once(key))) : Effect.void
          const meanwhile = Effect.orDie(Effect.andThen(a.lose(key, kind), passedOn))
          const succeeds = yield* Effect.exit(form(Effect.as(meanwhile, "done")))
          assert.strictEqual(lostReason(succeeds), "Superseded")
          const dies = yield* Effect.exit(form(Effect.andThen(meanwhile, Effect.die("own"))))
          assert(Exit.isFailure(dies))
          assert.include(Cause.pretty(dies.cause), "own")
          assert.include(Cause.pretty(dies.cause), "LockLostError")
        }
      }))

    test("`health` names each server with its version, and reports whether messages arrive", () =>
      Effect.gen(function*() {
        const { a } = yield* setup
        const { servers } = yield* Effect.repeat(a.dlock.health, { until: ({ isSubscribed }) => isSubscribed })
        assert.lengthOf(servers, count)
        assert.match(servers[0]?.version ?? "", /^(memory|Redis \d|Valkey \d)/)
        for (const { address, version, ...others } of servers) {
          assert.deepStrictEqual([typeof address, typeof version], ["string", "string"])
          assert.deepStrictEqual(others, { isReplica: false, evictsBy: undefined })
        }
      }))

    test("Code under a lock finds it, asserts it, and gets its fencing token. Other code does not", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const fences: Array<number> = []
        const inside = Effect.gen(function*() {
          yield* a.dlock.assertHeld(key)
          const lock = Option.getOrThrow(yield* a.dlock.current(key))
          fences.push(lock.fencingToken)
          assert.strictEqual(lock.key, key)
          // Another process does not have what this one holds.
          assert.isTrue(Option.isNone(yield* b.dlock.current(key)))
        })
        yield* a.dlock.withLock(
          (lock) => Effect.andThen(Effect.sync(() => void fences.push(lock.fencingToken)), inside),
          key
        )
        yield* a.dlock.withMulti(
          (locks) => Effect.andThen(Effect.sync(() => void fences.push(locks.fencingTokens.get(key) ?? 0)), inside),
          [`${key}-0`, key]
        )
        yield* Effect.scoped(Effect.andThen(a.dlock.lock(key), inside))
        const [first, same, second, again] = fences
        assert.deepStrictEqual([first, second], [same, again])
        assert.strictEqual(lostReason(yield* Effect.exit(a.dlock.assertHeld(key))), "NotHeld")
        const released = Effect.flatMap(
          a.dlock.lock(key),
          (lock) => Effect.andThen(lock.release, a.dlock.assertHeld(key))
        )
        assert.strictEqual(lostReason(yield* Effect.exit(Effect.scoped(released))), "NotHeld")
      }))

    test("`assertHeld` succeeds everywhere in a scope that holds the lock, whichever function or fiber acquired it", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const isHeld = a.dlock.assertHeld(key)
        const everywhere = Effect.all([
          isHeld,
          Effect.timeout(isHeld, "1 minute"),
          Effect.all([isHeld, isHeld], { concurrency: 2 }),
          Effect.flatMap(Effect.forkChild(isHeld), Fiber.join),
          Effect.scoped(Effect.timeout(isHeld, "1 minute"))
        ])
        const takes = [
          Effect.fn("take")(() => a.dlock.lock(key))(),
          Effect.provideService(a.dlock.lock(key), Dlock.Dlock, a.dlock),
          Effect.flatMap(Effect.scope, (scope) => Scope.provide(a.dlock.lock(key), scope))
        ]
        for (const take of takes) yield* Effect.scoped(Effect.andThen(take, everywhere))
        const taken = yield* Deferred.make<void>()
        yield* Effect.forkChild(
          Effect.andThen(a.dlock.lock(key), Effect.andThen(Deferred.succeed(taken, undefined), Effect.never))
        )
        yield* Deferred.await(taken)
        yield* Effect.timeout(isHeld, "1 minute")
      }))

    test("R43: A lock that was extended to many ttls learns of its loss as soon as any other", () =>
      Effect.gen(function*() {
        const { a, key } = yield* withShortTtl(setup)
        const lock = yield* a.dlock.once(key)
        yield* lock.extend(ttlMillis * 12)
        const lost = yield* Effect.forkChild(Effect.flip(lock.lost))
        yield* a.lose(key)
        yield* elapse(1)
        assert.isTrue(yield* hasEnded(lost))
        assert.strictEqual((yield* Fiber.join(lost)).reason, "Superseded")
      }))

    test("A release fails if the server does not know the lock any more, or if it was lost before", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const lock = yield* a.dlock.once(key)
        yield* a.lose(key)
        assert.strictEqual(lostReason(yield* Effect.exit(lock.release)), "Superseded")
        assert.strictEqual(lostReason(yield* Effect.exit(lock.check)), "Superseded")
        const second = yield* a.dlock.once(key, { ttl: ttlMillis, renew: false })
        yield* elapse(1.1)
        assert.strictEqual(lostReason(yield* Effect.exit(second.release)), "Expired")
        const third = yield* a.dlock.once(key)
        yield* third.release
        yield* third.release
        assert.strictEqual(lostReason(yield* Effect.exit(third.check)), "Released")
      }))

    test("A lock is renewed for as long as its scope is open", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        const lock = yield* a.dlock.once(key)
        yield* elapse(3)
        yield* lock.check
        assert.isAbove(Duration.toMillis(yield* lock.remaining), ttlMillis / 3)
        assert.strictEqual((yield* Effect.flip(b.dlock.once(key)))._tag, "LockAcquisitionError")
      }))

    test("A lock without renewal ends after its ttl, and its holder learns it before the next grant", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        const lock = yield* a.dlock.once(key, { renew: false })
        const told: Array<string> = []
        yield* Effect.forkChild(Effect.catch(lock.lost, () => Effect.sync(() => told.push("lost"))))
        const next = yield* Effect.forkChild(Effect.tap(b.dlock.lock(key), () => Effect.sync(() => told.push("next"))))
        yield* elapse(1.2)
        yield* Fiber.join(next)
        assert.deepStrictEqual(told, ["lost", "next"])
        assert.strictEqual(lostReason(yield* Effect.exit(lock.check)), "Expired")
        assert.strictEqual(Duration.toMillis(yield* lock.remaining), 0)
      }))

    test("G12: A lock whose holder died stays unavailable for its `lockDelay`, and a refusal says why and until when", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        yield* heldAside(a.dlock.once(key, { lockDelay: ttlMillis * 3, metadata: "host 1" }))
        yield* a.crash
        yield* elapse(1.2)
        const error = yield* Effect.flip(b.dlock.once(key))
        assert(error._tag === "LockAcquisitionError")
        assert.deepInclude({ ...error }, { reason: "Held", holder: "host 1", shutBy: "lockDelay" })
        assert.match(error.message, /has no holder, but is unavailable for another .* because of `lockDelay`\./)
        const { holders: [holder] } = yield* b.dlock.inspect(key)
        assert.strictEqual(Duration.toMillis(holder!.remaining), 0)
        assert.isAbove(Duration.toMillis(holder!.lockDelay), 0)
        const waiter = yield* Effect.forkChild(
          Effect.flip(b.dlock.withLock(Effect.void, key, { wait: ttlMillis / 10 }))
        )
        yield* elapse(0.2)
        assert.deepInclude({ ...yield* Fiber.join(waiter) }, { reason: "Timeout", shutBy: "lockDelay" })
        const next = yield* Effect.forkChild(b.dlock.lock(key))
        yield* elapse(1)
        assert.isTrue(Option.isNone(yield* TestEdition.poll(next)))
        yield* elapse(2)
        assert.isTrue(yield* hasEnded(next))
      }))

    test("G12: A lost lock stays unavailable for its `lockDelay`, and a released one does not", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        const options = { lockDelay: ttlMillis * 2, maxHold: ttlMillis / 2 }
        yield* a.dlock.withLock(Effect.void, key, options)
        const lock = yield* heldAside(a.dlock.once(key, options))
        const next = yield* Effect.forkChild(b.dlock.lock(key))
        yield* elapse(1)
        assert.strictEqual(lostReason(yield* Effect.exit(lock.check)), "MaxHold")
        // The holder has one ttl to stop, and the delay follows that.
        yield* elapse(2)
        assert.isTrue(Option.isNone(yield* TestEdition.poll(next)))
        yield* elapse(0.7)
        assert.isTrue(yield* hasEnded(next))
      }))

    test("G12: `forceRelease` ends a `lockDelay`, and `askRelease` does not", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        const lock = yield* a.dlock.once(key, { lockDelay: ttlMillis * 60, renew: false })
        yield* elapse(1.2)
        assert.strictEqual(lostReason(yield* Effect.exit(lock.check)), "Expired")
        yield* b.dlock.askRelease(key)
        assert.isFalse(yield* isFree(b.dlock, key))
        assert.strictEqual(yield* b.dlock.forceRelease(key), 1)
        yield* b.dlock.once(key)
      }))

    test("A lock without renewal that comes out of the queue lasts for a whole ttl", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        const holder = yield* a.dlock.once(key)
        const waiter = yield* Effect.forkChild(b.dlock.lock(key, { renew: false }))
        yield* untilWaiting(a.dlock, key, 1)
        yield* elapse(0.2)
        const handOver = Effect.andThen(holder.release, Effect.flatMap(Fiber.join(waiter), (lock) => lock.remaining))
        const [took, remaining] = yield* Effect.timed(handOver)
        // Counted from the release, so that a slow hand-over does not look like a short lease.
        assert.isAbove(Duration.toMillis(Duration.sum(took, remaining)), ttlMillis * 0.85)
      }))

    test("G52: `maxHold` ends a lease however often it was renewed", () =>
      Effect.gen(function*() {
        const { a, key } = yield* withShortTtl(setup)
        const lock = yield* heldAside(a.dlock.once(key, { maxHold: ttlMillis * 1.5 }))
        yield* elapse(1)
        yield* lock.check
        yield* elapse(1)
        assert.strictEqual(lostReason(yield* Effect.exit(lock.check)), "MaxHold")
        yield* elapse(0.6)
        yield* untilFree(a.dlock, key)
      }))

    test("`extend` lengthens a lease, and never shortens it", () =>
      Effect.gen(function*() {
        const { a, key } = yield* withShortTtl(setup)
        const lock = yield* a.dlock.once(key, { renew: false })
        yield* lock.extend(ttlMillis * 3)
        const long = Duration.toMillis(yield* lock.remaining)
        assert.isAbove(long, ttlMillis * 2.5)
        yield* lock.extend(ttlMillis / 2)
        assert.isAbove(Duration.toMillis(yield* lock.remaining), ttlMillis * 2.4)
      }))

    test("G6: A second release, and the end of the scope, do not affect the next holder", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const scope = yield* Scope.make()
        const lock = yield* Scope.provide(a.dlock.once(key), scope)
        yield* lock.release
        const next = yield* b.dlock.once(key)
        yield* lock.release
        yield* Scope.close(scope, Exit.void)
        assert.isTrue(Exit.isFailure(yield* Effect.exit(lock.check)))
        assert.deepStrictEqual((yield* a.dlock.inspect(key)).holders.map((holder) => holder.fencingToken), [
          next.fencingToken
        ])
      }))

    test("G3, G91: Fencing tokens grow with every holder, and owner tokens are never used twice", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const locks = yield* Effect.forEach(
          Array.from({ length: 20 }, (_, i) => i % 2 === 0 ? a.dlock : b.dlock),
          (dlock) => Effect.scoped(dlock.once(key))
        )
        locks.slice(1).forEach((lock, i) => assert.isAbove(lock.fencingToken, locks[i]?.fencingToken ?? Infinity))
        assert.strictEqual(new Set(locks.map((lock) => lock.token)).size, 20)
        assert.isTrue(locks.every((lock) => Number.isSafeInteger(lock.fencingToken)))
      }))

    test("G50: `forceRelease` notifies the holder at once, interrupts its effect, and does not affect the next holder", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const inside = yield* Deferred.make<void>()
        const interrupted = yield* Deferred.make<void>()
        const body = Effect.andThen(Deferred.succeed(inside, void 0), Effect.never).pipe(
          Effect.onInterrupt(() => Deferred.succeed(interrupted, void 0))
        )
        const holder = yield* Effect.forkChild(Effect.exit(a.dlock.withLock(body, key)))
        yield* Deferred.await(inside)
        assert.strictEqual(yield* b.dlock.forceRelease(key), 1)
        yield* Deferred.await(interrupted)
        assert.strictEqual(lostReason(yield* Fiber.join(holder)), "Revoked")
        const next = yield* b.dlock.once(key)
        yield* next.check
        assert.strictEqual((yield* a.dlock.inspect(key)).holders.length, 1)
      }))

    test("G48: `askRelease` interrupts the holder's effect, and the next holder gets the lock after the release", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const order: Array<string> = []
        const inside = yield* Deferred.make<void>()
        const holder = yield* Effect.forkChild(
          a.dlock.withLock(
            Effect.andThen(Deferred.succeed(inside, void 0), Effect.never).pipe(
              Effect.ensuring(Effect.repeat(Effect.yieldNow, { times: 50 })),
              Effect.ensuring(Effect.sync(() => order.push("first has ended")))
            ),
            key
          )
        )
        yield* Deferred.await(inside)
        const next = yield* Effect.forkChild(b.dlock.withLock(Effect.sync(() => order.push("second")), key))
        yield* untilWaiting(b.dlock, key, 1)
        assert.strictEqual(yield* b.dlock.askRelease(key), 1)
        const error = yield* Effect.flip(Fiber.join(holder))
        assert.deepInclude({ ...error }, { _tag: "LockLostError", reason: "Revoked" })
        yield* Fiber.join(next)
        assert.deepStrictEqual(order, ["first has ended", "second"])
      }))

    test("G48: A holder that ignores `askRelease` keeps the lock", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        const lock = yield* heldAside(a.dlock.once(key))
        assert.strictEqual(yield* b.dlock.askRelease(key), 1)
        assert.strictEqual((yield* Effect.flip(lock.lost)).reason, "Revoked")
        assert.strictEqual((yield* Effect.flip(lock.check))._tag, "LockLostError")
        yield* elapse(1.5)
        assert.strictEqual((yield* Effect.flip(b.dlock.once(key)))._tag, "LockAcquisitionError")
        yield* lock.release
        yield* Effect.scoped(b.dlock.once(key))
      }))

    test("`forceRelease` of a free lock releases nothing", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        assert.strictEqual(yield* a.dlock.forceRelease(key), 0)
      }))

    test("`withLock` returns the result of its effect, and releases whether that succeeds, fails, dies or is interrupted", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        assert.strictEqual(yield* a.dlock.withLock(Effect.succeed(1), key), 1)
        assert.isTrue(yield* isFree(a.dlock, key))
        assert.strictEqual(yield* Effect.flip(a.dlock.withLock(Effect.fail("no"), key)), "no")
        assert.isTrue(yield* isFree(a.dlock, key))
        const died = yield* Effect.exit(a.dlock.withLock(Effect.die(new Error("bug")), key))
        assert.isTrue(Exit.isFailure(died) && Cause.hasDies(died.cause))
        assert.isTrue(yield* isFree(a.dlock, key))
        const inside = yield* Deferred.make<void>()
        const fiber = yield* Effect.forkChild(
          a.dlock.withLock(Effect.andThen(Deferred.succeed(inside, void 0), Effect.never), key)
        )
        yield* Deferred.await(inside)
        yield* Fiber.interrupt(fiber)
        assert.isTrue(yield* isFree(a.dlock, key))
      }))

    test("`withLock` works in an uninterruptible region", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        assert.strictEqual(yield* Effect.uninterruptible(a.dlock.withLock(Effect.succeed(1), key)), 1)
        assert.isTrue(yield* isFree(a.dlock, key))
      }))

    test("G76: An uninterruptible effect outlasts its lost lease, and `withLock` fails at its end", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        const inside = yield* Deferred.make<void>()
        const gate = yield* Deferred.make<void>()
        let ended = false
        const body = Effect.andThen(Deferred.succeed(inside, void 0), Deferred.await(gate)).pipe(
          Effect.andThen(Effect.sync(() => ended = true)),
          Effect.uninterruptible
        )
        const holder = yield* Effect.forkChild(Effect.exit(a.dlock.withLock(body, key, { maxHold: ttlMillis / 2 })))
        yield* Deferred.await(inside)
        yield* elapse(1.6)
        yield* untilFree(b.dlock, key)
        const next = yield* b.dlock.once(key)
        assert.isFalse(ended)
        yield* Deferred.succeed(gate, void 0)
        assert.strictEqual(lostReason(yield* Fiber.join(holder)), "MaxHold")
        assert.isTrue(ended)
        yield* next.check
      }))

    test("A `wait` of zero does not wait", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        yield* a.dlock.once(key)
        assert.strictEqual((yield* Effect.flip(b.dlock.lock(key, { wait: 0 })))._tag, "LockAcquisitionError")
        assert.strictEqual((yield* a.dlock.inspect(key)).waiting, 0)
      }))

    test("A `wait` of a few milliseconds is valid", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        yield* a.dlock.once(key)
        for (const wait of [1, 9]) {
          const waiter = yield* Effect.forkChild(Effect.flip(b.dlock.lock(key, { wait })))
          yield* elapse(0.1)
          const error = yield* Fiber.join(waiter)
          assert.strictEqual(error._tag === "LockAcquisitionError" ? error.reason : error._tag, "Timeout")
        }
      }))

    test("A printed lock shows no token", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const lock = yield* a.dlock.once(key)
        assert.notInclude(inspect(lock, { depth: 10 }) + JSON.stringify(lock), lock.token)
      }))

    test("`guard` interrupts its effect when the lock is released under it", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const lock = yield* a.dlock.once(key)
        const fiber = yield* Effect.forkChild(Effect.exit(lock.guard(Effect.never)))
        yield* Effect.yieldNow
        yield* lock.release
        assert.isTrue(Exit.isFailure(yield* Fiber.join(fiber)))
      }))

    test("An invalid option is a defect whose message names the option", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const bad = [
          { ttl: 0 },
          { ttl: -1 },
          { ttl: Infinity },
          { ttl: 1 },
          { maxHold: 0 },
          {
            metadata: "x".repeat(257)
          },
          { metadata: "half \ud83d" },
          { awaitRelease: "no" as never },
          { reentrant: "maybe" as "wait" }
        ]
        for (const options of bad) {
          const exit = yield* Effect.exit(a.dlock.lock(key, options))
          assert.isTrue(Exit.isFailure(exit) && Cause.hasDies(exit.cause))
          assert.include(Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "", Object.keys(options)[0] ?? "?")
        }
      }))
  })
}
