/** A job that fails while its caller is being interrupted. */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { Dlock } from "../../../src/index.js"
import { runForkedFibers } from "../../support/until.js"

type Form = (job: Effect.Effect<void, string>) => Effect.Effect<unknown, unknown, Dlock.Dlock>

const semaphore = Dlock.semaphore("k", { permits: 2 })

const forms: Record<string, Form> = {
  withLock: (job) => Dlock.withLock(job, "k"),
  withLockIfAvailable: (job) => Dlock.withLockIfAvailable(job, "k"),
  withMulti: (job) => Dlock.withMulti(job, ["k", "l"]),
  "withMulti without keys": (job) => Dlock.withMulti(job, []),
  withPermits: (job) => Effect.flatMap(semaphore, (one) => one.withPermits(1)(job)),
  withPermitsIfAvailable: (job) => Effect.flatMap(semaphore, (one) => one.withPermitsIfAvailable(1)(job)),
  withRead: (job) => Effect.flatMap(Dlock.readWriteLock("k"), (lock) => lock.withRead(job)),
  withWrite: (job) => Effect.flatMap(Dlock.readWriteLock("k"), (lock) => lock.withWrite(job)),
  guard: (job) => Effect.scoped(Effect.flatMap(Dlock.lock("k"), (lock) => lock.guard(job))),
  singleton: (job) => Dlock.singleton("k", job),
  "singleton with `wait: 0`": (job) => Dlock.singleton("k", job, { wait: 0 })
}

/** Interrupts the call while its job cannot be interrupted, and then lets that job end in this way. */
const interrupted = (form: Form, end: Effect.Effect<void, string>) =>
  Effect.gen(function*() {
    const [started, mayEnd] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
    const job = Deferred.succeed(started, void 0).pipe(Effect.andThen(Deferred.await(mayEnd)), Effect.andThen(end))
    const fiber = yield* Effect.forkChild(form(Effect.uninterruptible(job)))
    yield* Deferred.await(started)
    yield* Effect.forkChild(Fiber.interrupt(fiber))
    yield* runForkedFibers
    yield* Deferred.succeed(mayEnd, void 0)
    const exit = yield* Fiber.await(fiber)
    assert(Exit.isFailure(exit))
    assert.isEmpty(yield* Effect.map(Dlock.inspect("k"), ({ holders }) => holders))
    return exit.cause
  }).pipe(Effect.provide(Dlock.layerMemory))

for (const [name, form] of Object.entries(forms)) {
  it.effect(`An interrupted ${name} keeps the error or the defect of its job, and adds none`, () =>
    Effect.gen(function*() {
      assert.include(Cause.pretty(yield* interrupted(form, Effect.fail("declined"))), "declined")
      assert.include(Cause.pretty(yield* interrupted(form, Effect.die("a bug"))), "a bug")
      assert.isTrue(Cause.hasInterruptsOnly(yield* interrupted(form, Effect.void)))
    }))
}
