/** The effect that runs under a lock, in every function that takes one. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type { Lock } from "../../../src/index.js"
import { Dlock } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { isFree, newKey } from "../../support/processes.js"

export const bodies = ({ elapse, makeServer, name, test }: World): void => {
  describe(`the effect under a lock on ${name}`, () => {
    const setup = Effect.gen(function*() {
      const process = yield* makeServer
      const [a, b] = [yield* process, yield* process]
      const key = yield* newKey
      const semaphore = yield* a.dlock.semaphore(key, { permits: 2 })
      const both = yield* a.dlock.readWriteLock(key)
      /** Every form with a body, and `singleton` last. */
      const forms = <A>(body: Effect.Effect<A, unknown>): ReadonlyArray<Effect.Effect<A, unknown>> => [
        a.dlock.withLock(body, key),
        Effect.scoped(Effect.flatMap(a.dlock.once(key), (lock) => lock.guard(body))),
        Effect.scoped(Effect.flatMap(a.dlock.multi([key]), (lock) => lock.guard(body))),
        a.dlock.withMulti(body, [key]),
        semaphore.withPermits(1)(body),
        Effect.map(semaphore.withPermitsIfAvailable(1)(body), Option.getOrThrow),
        both.withRead(body),
        both.withWrite(body),
        a.dlock.singleton(key, body)
      ]
      return { key, a, b, forms }
    })

    test("G77: Fibers that were forked under a lock outlive the effect, as with Effect's own semaphore", () =>
      Effect.gen(function*() {
        const { forms } = yield* setup
        const gate = yield* Deferred.make<string>()
        // A term of `singleton` stops its forks.
        const plainForms: typeof forms = (body) => forms(body).slice(0, -1)
        for (const form of plainForms(Effect.forkChild(Deferred.await(gate)))) {
          const job = yield* form
          assert.strictEqual((yield* Effect.yieldNow.pipe(Effect.andThen(TestEdition.poll(job))))._tag, "None")
        }
        const jobs = yield* Effect.all(
          plainForms(Effect.forkChild(Effect.forkChild(Deferred.await(gate)).pipe(Effect.flatMap(Fiber.join))))
        )
        yield* Deferred.succeed(gate, "done")
        for (const job of jobs) assert.strictEqual(yield* Fiber.join(job), "done")
      }))

    test("An effect can be a function of the handle, and gets the handle of this lock", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const semaphore = yield* a.dlock.semaphore(key, { permits: 2 })
        const both = yield* a.dlock.readWriteLock(key)
        const isOurs = (kind: Dlock.Kind) => (lock: Lock.Lock) =>
          Effect.gen(function*() {
            yield* lock.check
            assert.strictEqual(lock.key, key)
            assert.strictEqual((yield* b.dlock.inspect(key, kind)).lastFencingToken, lock.fencingToken)
            return "ran"
          })
        assert.strictEqual(yield* a.dlock.withLock(isOurs("lock"), key), "ran")
        assert.deepStrictEqual(yield* a.dlock.withLockIfAvailable(isOurs("lock"), key), Option.some("ran"))
        assert.strictEqual(yield* a.dlock.singleton(key, isOurs("lock")), "ran")
        assert.strictEqual(yield* semaphore.withPermits(2)(isOurs("semaphore")), "ran")
        assert.deepStrictEqual(yield* semaphore.withPermitsIfAvailable(2)(isOurs("semaphore")), Option.some("ran"))
        assert.strictEqual(yield* both.withRead(isOurs("readWriteLock")), "ran")
        assert.strictEqual(
          yield* both.withWrite((lock) => Effect.andThen(lock.downgrade, isOurs("readWriteLock")(lock))),
          "ran"
        )
        const fences = yield* a.dlock.withMulti((lock) => Effect.succeed(lock.fencingTokens), [key, `${key}b`])
        assert.strictEqual(fences.get(key), (yield* b.dlock.inspect(key)).lastFencingToken)
        const thrown = yield* Effect.exit(a.dlock.withLock((): Effect.Effect<void> => {
          throw new Error("in the function")
        }, key))
        assert.isTrue(Exit.isFailure(thrown) && Cause.hasDies(thrown.cause))
        assert.isTrue(yield* isFree(b.dlock, key))
      }))

    test("An effect that releases its own lock gets an error that does not blame other callers", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const error = yield* Effect.flip(a.dlock.withLock((lock) => Effect.andThen(lock.release, Effect.never), key))
        assert(error._tag === "LockLostError")
        assert.strictEqual(error.reason, "Released")
        assert.notInclude(error.message, "nother")
        assert.include(error.message, key)
      }))

    test("`withLockIfAvailable` runs its effect or not, never waits, and keeps the effect's failures apart", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const mustNotRun = Effect.die(new Error("it must not run"))
        assert.deepStrictEqual(yield* a.dlock.withLockIfAvailable(Effect.succeed(1), key), Option.some(1))
        const nested = a.dlock.withLockIfAvailable(b.dlock.withLockIfAvailable(mustNotRun, key), key)
        assert.deepStrictEqual(yield* nested, Option.some(Option.none()))
        const own = yield* Effect.flip(
          a.dlock.withLockIfAvailable(Effect.scoped(b.dlock.once(key)), key, { wait: "1 minute" })
        )
        assert.deepInclude(own, { _tag: "LockAcquisitionError", reason: "Held" })
        assert.strictEqual((yield* Effect.flip(a.dlock.withLockIfAvailable(mustNotRun, "")))._tag, "InvalidKeyError")
        assert.isTrue(yield* isFree(a.dlock, key))
      }))

    test("G2: The loss of the lock stops work under a timeout, in a race and in concurrent fibers", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const bystander = yield* Effect.forkChild(Effect.never)
        const wrappers: ReadonlyArray<(work: Effect.Effect<never>) => Effect.Effect<unknown, unknown>> = [
          (work) => Effect.timeout(work, "1 day"),
          (work) => Effect.race(work, Effect.never),
          (work) => Effect.all([Effect.timeout(work, "1 day"), Effect.never], { concurrency: 2 })
        ]
        const loseUnder = (wrap: typeof wrappers[number]) =>
          Effect.gen(function*() {
            const stopped = yield* Deferred.make<void>()
            const work = Effect.andThen(Effect.orDie(b.dlock.forceRelease(key)), Effect.never).pipe(
              Effect.ensuring(Deferred.succeed(stopped, undefined))
            )
            assert.instanceOf(yield* Effect.flip(a.dlock.withLock(wrap(work), key)), Dlock.LockLostError)
            yield* Deferred.await(stopped)
          })
        for (const wrap of wrappers) {
          yield* loseUnder(wrap)
          // On Effect 3, what the workers of a concurrent `all` fork belongs to the fiber around them.
          const done = yield* Deferred.make<void>()
          const worker = Effect.andThen(loseUnder(wrap), Deferred.succeed(done, undefined))
          const neighbour = Effect.timeout(Deferred.await(done), "1 day")
          yield* Effect.all([worker, Effect.andThen(Effect.repeat(Effect.yieldNow, { times: 5 }), neighbour)], {
            concurrency: 2
          })
        }
        assert.strictEqual((yield* TestEdition.poll(bystander))._tag, "None")
      }))

    test("G77: A loss that only the release shows stops the forks of the effect", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const forked = yield* Deferred.make<Fiber.Fiber<never>>()
        const body = Effect.flatMap(Effect.forkChild(Effect.never), (job) => Deferred.succeed(forked, job))
        const error = yield* Effect.flip(a.dlock.withLock(Effect.andThen(body, a.lose(key)), key))
        assert.instanceOf(error, Dlock.LockLostError)
        assert.isTrue(Edition.hasEnded(yield* Deferred.await(forked)))
      }))

    test("A caller that is interrupted while the loss of its lock stops the effect stays interrupted", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const [stopping, stopped] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
        const body = Effect.andThen(Effect.orDie(b.dlock.forceRelease(key)), Effect.never).pipe(
          Effect.ensuring(Effect.andThen(Deferred.succeed(stopping, undefined), Deferred.await(stopped)))
        )
        let wentOn = false
        const next = Effect.sync(() => wentOn = true)
        const caller = yield* Effect.forkChild(Effect.andThen(Effect.exit(a.dlock.withLock(body, key)), next))
        yield* Deferred.await(stopping)
        yield* TestEdition.interruptFork(caller)
        yield* Deferred.succeed(stopped, undefined)
        assert.isTrue(Exit.hasInterrupts(yield* Fiber.await(caller)))
        assert.isFalse(wentOn)
      }))

    test("The loss of an outer lock stops an inner effect, and the loss of an inner lock leaves the outer one alone", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const inner = `${key}-inner`
        const losing = (lost: string) => {
          const body = a.dlock.withLock(Effect.andThen(b.dlock.forceRelease(lost), Effect.never), inner)
          return a.dlock.withLock(Effect.tap(Effect.flip(body), () => a.dlock.assertHeld(key)), key)
        }
        assert.deepInclude(yield* losing(inner), { _tag: "LockLostError", keys: [inner] })
        assert.deepInclude(yield* Effect.flip(losing(key)), { _tag: "LockLostError", keys: [key] })
        assert.isTrue(yield* isFree(a.dlock, inner))
      }))

    test("An effect that fails after its lock was lost fails with the loss, and keeps its own failure as a cause", () =>
      Effect.gen(function*() {
        const { b, forms, key } = yield* setup
        const kinds = ["lock", "semaphore", "readWriteLock"] as const
        for (const own of [Effect.fail("own"), Effect.die(new Error("own"))]) {
          const body = Effect.forEach(kinds, (kind) => Effect.orDie(b.dlock.forceRelease(key, kind))).pipe(
            Effect.andThen(elapse(0.1)),
            Effect.andThen(own),
            Effect.uninterruptible
          )
          // A singleton handles the loss of its lock by itself.
          for (const form of forms(body).slice(0, -1)) {
            const cause = yield* Effect.flip(Effect.sandbox(form))
            const [lost, ...others] = Edition.errorsIn(cause)
            assert(lost instanceof Dlock.LockLostError)
            // The message or a renewal, whichever comes first, reports the loss.
            assert.include(["Revoked", "Superseded"], lost.reason)
            assert.deepStrictEqual(others.map((one) => one instanceof Error ? one.message : one), ["own"])
            assert.isFalse(Cause.hasInterrupts(cause))
          }
        }
      }))
  })
}
