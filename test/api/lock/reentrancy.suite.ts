/** A call that waits for a lock that it already holds would wait for itself, so it fails at once. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import type { World } from "../../support/processes.js"
import { isFree, newKey, untilFound, untilWaiting, withShortTtl } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"

export const reentrancy = ({ elapse, makeServer, name, test, ttlMillis }: World): void => {
  describe(`a call inside its own lock on ${name}`, () => {
    const setup = Effect.gen(function*() {
      const process = yield* makeServer
      const key = yield* newKey
      const [a, b] = [yield* process, yield* process]
      return { key, other: `${key}-other`, a: a.dlock, b: b.dlock }
    })
    const isReentrant = (effect: Effect.Effect<unknown, unknown>): Effect.Effect<void> =>
      Effect.map(Effect.flip(effect), (error) => {
        const { failed: [first] = [error] } = error as { readonly failed?: ReadonlyArray<unknown> }
        assert.deepInclude(first as object, { _tag: "LockAcquisitionError", reason: "Reentrant" })
      }).pipe(Effect.orDie)

    test("G15, G88: A fiber that waits for its own lock fails at once, however it acquired it and asks for it", () =>
      Effect.gen(function*() {
        const { a, key, other } = yield* setup
        const asks = [
          Effect.scoped(a.lock(key)),
          a.withLock(Effect.void, key),
          a.withMulti(Effect.void, [other, key])
        ]
        yield* Effect.scoped(Effect.andThen(a.once(key), Effect.forEach(asks, isReentrant)))
        yield* a.withLock(Effect.forEach(asks, isReentrant), key)
        yield* a.withMulti(Effect.forEach(asks, isReentrant), [key, `${key}-third`])
      }))

    test("G88: A child of a fiber that holds the lock fails at once", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const ask = isReentrant(a.withLock(Effect.void, key))
        yield* a.withLock(Effect.all([ask, ask], { concurrency: 2 }), key)
        yield* a.withLock(
          Effect.flatMap(Effect.forkChild(Effect.flatMap(Effect.forkChild(ask), Fiber.join)), Fiber.join),
          key
        )
      }))

    test("G90: Workers of one scope wait for each other, also if they acquire under a timeout", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const first = yield* Effect.timeout(a.lock(key), "1 minute")
        const second = yield* Effect.forkChild(Effect.timeout(a.lock(key), "1 minute"))
        yield* untilWaiting(a, key, 1)
        yield* first.release
        assert.isAbove((yield* Fiber.join(second)).fencingToken, first.fencingToken)
      }))

    test("G90: A call that has waited a ttl for a key of its own scope logs one warning with the key and the remedy", () =>
      Effect.gen(function*() {
        const { a, b, key, other } = yield* withShortTtl(setup)
        const logged: Array<string> = []
        yield* Effect.timeout(a.lock(key), "1 minute")
        yield* Effect.forkScoped(b.withLock(Effect.never, other))
        yield* untilFound(isFree(a, other), (isFree) => !isFree)
        const calls = [a.lock(key), a.lock(key, { reentrant: "wait" }), a.lock(other)]
        yield* Effect.all(calls, { concurrency: "unbounded" }).pipe(
          TestEdition.loggedTo(({ message }) => logged.push(String(message))),
          Effect.forkScoped
        )
        yield* untilWaiting(a, key, 2)
        assert.isEmpty(logged)
        yield* elapse(2.5)
        yield* runForkedFibers
        yield* until(() => logged.length > 0)
        assert.lengthOf(logged, 1)
        assert.include(logged[0], `"${key}", which its own scope holds`)
        assert.include(logged[0], "option `wait`")
      }))

    test("G90: Workers of one scope take free permits under a timeout", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const semaphore = yield* a.semaphore(key, { permits: 10 })
        for (let i = 0; i < 3; i++) {
          yield* Fiber.join(yield* Effect.forkChild(Effect.timeout(semaphore.take(1), "1 minute")))
        }
        assert.strictEqual(yield* semaphore.available, 7)
      }))

    test("G90: A fiber that was forked before the lock was acquired waits for it", () =>
      Effect.gen(function*() {
        const { a, key, other } = yield* setup
        const begins = yield* Deferred.make<void>()
        yield* a.lock(other)
        const early = yield* Effect.forkChild(Effect.andThen(Deferred.await(begins), a.withLock(Effect.void, key)))
        yield* a.withLock(Effect.andThen(Deferred.succeed(begins, undefined), untilWaiting(a, key, 1)), key)
        yield* Fiber.join(early)
      }))

    test("G90: A fiber that joins a fork of the holder is not inside the lock", () =>
      Effect.gen(function*() {
        const { a, key, other } = yield* setup
        const forms = [
          (body: Effect.Effect<never>) => a.withLock(body, key),
          (body: Effect.Effect<never>) => Effect.scoped(Effect.andThen(a.lock(key), Effect.scoped(body)))
        ]
        for (const form of forms) {
          const fork = yield* Deferred.make<Fiber.Fiber<void>>()
          const body = Effect.flatMap(Effect.forkChild(Effect.void), (fiber) => Deferred.succeed(fork, fiber))
          const holder = yield* Effect.forkChild(form(Effect.andThen(body, Effect.never)))
          yield* Effect.scoped(a.withLock(
            Effect.gen(function*() {
              yield* Fiber.join(yield* Deferred.await(fork))
              assert.deepInclude(yield* Effect.flip(a.assertHeld(key)), { reason: "NotHeld" })
              yield* Effect.timeout(a.assertHeld(other), "1 minute")
              const waiter = yield* Effect.forkChild(a.withLock(Effect.void, key))
              yield* untilWaiting(a, key, 1)
              yield* Fiber.interrupt(holder)
              yield* Fiber.join(waiter)
            }),
            other
          ))
        }
      }))

    test("G88: A lock is found inside a context that was captured under another lock", () =>
      Effect.gen(function*() {
        const { a, key, other } = yield* setup
        const inside = Effect.andThen(a.assertHeld(key), isReentrant(a.withLock(Effect.void, key)))
        const captured = a.singleton(
          other,
          Effect.flatMap(Effect.context<never>(), (context) => {
            const method = Effect.provide(inside, context)
            const calls = Effect.andThen(method, Effect.timeout(method, "1 minute"))
            return Effect.andThen(a.withLock(calls, key), Effect.scoped(Effect.andThen(a.lock(key), calls)))
          })
        )
        yield* captured
      }))

    test("G88: A scoped lock that was acquired under another lock is still found after that one", () =>
      Effect.gen(function*() {
        const { a, key, other } = yield* setup
        yield* a.withLock(a.lock(key), other)
        yield* Effect.scoped(Effect.timeout(isReentrant(a.withLock(Effect.void, key)), "1 minute"))
      }))

    test("G88: A nested scope under a lock, and a fiber that is forked there, fail at once", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const ask = isReentrant(Effect.scoped(a.lock(key)))
        yield* Effect.scoped(Effect.gen(function*() {
          yield* a.once(key)
          yield* ask
          yield* Effect.scoped(Effect.all([ask, Effect.andThen(Effect.yieldNow, ask)], { concurrency: 2 }))
        }))
        yield* Effect.scoped(a.lock(key))
      }))

    test("G88: Code in a runtime that was captured under the lock fails at once", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const ask = Effect.flatMap(
          Effect.withFiber<Edition.AnyFiber>((fiber) => Effect.succeed(fiber)),
          (fiber) => Fiber.join(Edition.starter<never>(fiber)(isReentrant(a.withLock(Effect.void, key))))
        )
        yield* a.withLock(ask, key)
        yield* Effect.scoped(Effect.andThen(a.once(key), ask))
      }))

    test("The effect of `guard` fails at once, wherever the lock was acquired", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const scope = yield* Scope.make()
        const lock = yield* Scope.provide(a.once(key), scope)
        yield* lock.guard(isReentrant(a.withLock(Effect.void, key)))
        yield* Scope.close(scope, Exit.void)
      }))

    test("A call inside its own lock fails at once when calls are traced", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const ask = isReentrant(a.withLock(Effect.void, key))
        yield* Effect.scoped(
          Effect.andThen(a.lock(key), Effect.scoped(Effect.all([ask, Effect.scoped(ask)], { concurrency: 2 })))
        )
        yield* a.withLock(Effect.scoped(ask), key)
      }).pipe(TestEdition.traced(() => {})))

    test("Code fails at once after a function acquired the lock for the caller's scope in a context of its own", () =>
      Effect.gen(function*() {
        const { a, key, other } = yield* setup
        const ask = isReentrant(a.withLock(Effect.void, key))
        const takes = [
          Effect.fn("take")(() => a.lock(key))(),
          Effect.provideService(a.lock(key), Dlock.Dlock, a)
        ]
        const take = Effect.fn("take")((key: string) => a.lock(key))
        for (const taken of takes) {
          yield* Effect.scoped(Effect.gen(function*() {
            yield* Effect.scoped(take(other))
            yield* taken
            yield* ask
            yield* Effect.scoped(ask)
            yield* Effect.timeout(ask, "1 minute")
            yield* a.withLock(Effect.all([ask, ask], { concurrency: 2 }), other)
            yield* take(other)
            yield* Effect.scoped(Effect.timeout(ask, "1 minute"))
          }))
          yield* a.withLock(Effect.void, key)
        }
      }))

    test("The job of a flight fails at once if each of its callers holds the lock that it waits for", () =>
      Effect.gen(function*() {
        const { a, key, other } = yield* setup
        const ask = Effect.orDie(isReentrant(a.withLock(Effect.void, key)))
        yield* a.withLock(a.fanout(other, ask), key)
        yield* a.withLock(a.fanout(other, a.fanout(`${other}/2`, ask)), key)
        const semaphore = yield* a.semaphore(key, { permits: 2 })
        const [one, both] = [semaphore.withPermits(1), semaphore.withPermits(2)]
        yield* one(a.fanout(other, Effect.orDie(one(Effect.void))))
        yield* one(a.fanout(other, isReentrant(both(Effect.void))))
      }))

    test("The callers of a job that needs their own lock fail with the reason, without a schema too", () =>
      Effect.gen(function*() {
        const { a, key, other } = yield* setup
        yield* isReentrant(a.withLock(a.fanout(other, a.withLock(Effect.void, key)), key))
        yield* isReentrant(a.withMulti(a.fanout(other, a.withMulti(Effect.void, [key])), [key]))
      }))

    for (const where of ["this process", "another process"]) {
      test(`The job of a flight waits for the lock of one caller if another one waits in ${where}, because the first can leave`, () =>
        Effect.gen(function*() {
          const { a, b, key, other } = yield* setup
          const [started, begins] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
          const job = Deferred.succeed(started, undefined).pipe(
            Effect.andThen(Deferred.await(begins)),
            Effect.andThen(Effect.orDie(a.withLock(Effect.succeed("ran"), key)))
          )
          const holder = yield* Effect.forkChild(a.withLock(a.fanout(other, job), key))
          yield* Deferred.await(started)
          const second = yield* Effect.forkChild((where === "this process" ? a : b).fanout(other, job))
          yield* where === "this process"
            ? Effect.repeat(Effect.yieldNow, { times: 10 })
            : Effect.repeat(a.inspect(other, "flight"), { until: ({ followers }) => followers === 1 })
          yield* Deferred.succeed(begins, undefined)
          yield* untilWaiting(a, key, 1)
          yield* Fiber.interrupt(holder)
          assert.strictEqual(yield* Fiber.join(second), "ran")
        }))
    }

    test("G90: Concurrent fibers of one scope can wait for each other", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        let inside = 0
        const work = Effect.gen(function*() {
          const lock = yield* a.lock(key)
          assert.strictEqual(++inside, 1)
          yield* Effect.yieldNow
          inside--
          yield* lock.release
        })
        yield* Effect.all(Array.from({ length: 8 }, () => work), { concurrency: 4 })
      }))

    test("G90: A call can wait for a lock that was acquired for another scope, which can release it", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        for (let round = 0; round < 3; round++) {
          const scope = yield* Scope.make()
          yield* Scope.provide(a.lock(key), scope)
          yield* Effect.forkDetach(Effect.andThen(Effect.yieldNow, Scope.close(scope, Exit.void)))
        }
      }))

    test("G89: A daemon that was forked under the lock can wait for it with `reentrant: \"wait\"`", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const semaphore = yield* a.semaphore(key, { reentrant: "wait" })
        const both = yield* a.readWriteLock(key, { reentrant: "wait" })
        const next = Effect.succeed("next")
        const forms: ReadonlyArray<
          readonly [(body: Effect.Effect<string, unknown>) => Effect.Effect<unknown, unknown>, Dlock.Kind]
        > = [
          [(body) => a.withLock(body, key, { reentrant: "wait" }), "lock"],
          [(body) => a.withMulti(body, [key], { reentrant: "wait" }), "lock"],
          [(body) => Effect.scoped(Effect.andThen(a.lock(key, { reentrant: "wait" }), body)), "lock"],
          [(body) => a.singleton(key, body, { reentrant: "wait" }), "lock"],
          [semaphore.withPermits(1), "semaphore"],
          [both.withWrite, "readWriteLock"]
        ]
        for (const [form, kind] of forms) {
          const daemon = yield* Deferred.make<Fiber.Fiber<unknown, unknown>>()
          yield* form(
            Effect.forkDetach(form(next)).pipe(
              Effect.flatMap((fiber) => Deferred.succeed(daemon, fiber)),
              Effect.andThen(untilWaiting(a, key, 1, kind)),
              Effect.as("first")
            )
          )
          assert.strictEqual(yield* Effect.flatMap(Deferred.await(daemon), Fiber.join), "next")
        }
      }))

    test("The error of a call inside its own lock names the key, and says what to do", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const error = yield* a.withLock(Effect.flip(a.withLock(Effect.void, key)), key)
        assert.strictEqual(
          error.message,
          `The code around this call already holds "${key}". Acquire it once, in the outer code, or release it first. ` +
            "If the holder does not wait for this call, use `reentrant: \"wait\"`."
        )
      }))

    test("A call that does not wait reports the lock as held", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        yield* a.once(key)
        for (const ask of [a.once(key), a.lock(key, { wait: 0 })]) {
          const error = yield* Effect.flip(ask)
          assert.deepInclude(error, { _tag: "LockAcquisitionError", reason: "Held" })
        }
      }))

    test("A fiber can acquire a lock again after it released or lost it", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        yield* a.withLock(Effect.void, key)
        yield* a.withLock(Effect.void, key)
        yield* Effect.scoped(a.lock(key))
        const lock = yield* a.lock(key)
        yield* lock.release
        const second = yield* mayBeLost(a.lock(key))
        yield* b.forceRelease(key)
        yield* Effect.flip(second.lost)
        yield* a.withLock(Effect.void, key)
      }))

    test("Another process, a call for another key, and another fiber can wait", () =>
      Effect.gen(function*() {
        const { a, b, key, other } = yield* setup
        yield* Effect.scoped(Effect.gen(function*() {
          yield* a.lock(key)
          yield* a.withLock(Effect.void, other)
          const error = yield* Effect.forkChild(Effect.flip(Effect.scoped(b.lock(key, { wait: ttlMillis / 5 }))))
          yield* elapse(0.3)
          assert.deepInclude(yield* Fiber.join(error), { reason: "Timeout" })
        }))
      }))

    test("A fiber must acquire all its permits of a semaphore at once", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const semaphore = yield* a.semaphore(key, { permits: 5 })
        yield* semaphore.take(1)
        yield* isReentrant(Effect.scoped(semaphore.take(1)))
        assert.strictEqual((yield* semaphore.tryTake(1))._tag, "Some")
      }))
  })
}
