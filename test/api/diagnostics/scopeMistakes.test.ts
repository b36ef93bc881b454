/** A scope that is too short or too long for its lock, and the healthy programs that look alike. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import type { Lock } from "../../../src/index.js"
import { Dlock } from "../../../src/index.js"
import { runForkedFibers } from "../../support/until.js"

type Program<R = never> = Effect.Effect<unknown, unknown, Dlock.Dlock | R>

/** Runs the program while time passes, and returns its log. */
const linesOf = (program: Program) => {
  const lines: Array<string> = []
  return Effect.gen(function*() {
    const fiber = yield* Effect.forkChild(Effect.andThen(program, Effect.sleep("1 second")))
    yield* Effect.repeat(Effect.andThen(runForkedFibers, TestClock.adjust(250)), {
      until: () => Edition.hasEnded(fiber)
    })
    yield* Fiber.join(fiber)
    return lines
  }).pipe(Effect.provide(Dlock.layerMemory), TestEdition.loggedTo(({ message }) => void lines.push(String(message))))
}

const areQuiet = (programs: Record<string, Program>) => {
  for (const [name, program] of Object.entries(programs)) {
    it.effect(`Nothing is logged for ${name}`, () => Effect.map(linesOf(program), (lines) => assert.isEmpty(lines)))
  }
}

const pool = Dlock.semaphore("k", { permits: 2 })

describe("a scope that has closed", () => {
  const inClosedScope = (work: Program<Scope.Scope>) =>
    Effect.flatMap(
      Effect.tap(Scope.make(), (scope) => Scope.close(scope, Exit.void)),
      (scope) => Scope.provide(work, scope)
    )

  const takes: Record<string, Program<Scope.Scope>> = {
    once: Dlock.once("k"),
    lock: Dlock.lock("k", { awaitRelease: false }),
    multi: Dlock.multi("j", "k"),
    take: Effect.flatMap(pool, (semaphore) => semaphore.take(1))
  }
  for (const [name, take] of Object.entries(takes)) {
    it.effect(`R83: \`${name}\` dies with a TypeError, leaves the key free, and gets one warning`, () =>
      Effect.gen(function*() {
        const refused = Effect.map(Effect.catchDefect(inClosedScope(take), Effect.succeed), (defect) => {
          assert.instanceOf(defect, TypeError)
          assert.match(String(defect), /a scope that has closed cannot hold a lock.*Effect\.scoped/)
        })
        const isUnused = Effect.forEach(
          ["lock", "semaphore"] as const,
          (kind) => Effect.map(Dlock.inspect("k", kind), ({ used }) => assert.strictEqual(used, 0))
        )
        const lines = yield* linesOf(Effect.all([refused, runForkedFibers, refused, runForkedFibers, isUnused]))
        assert.lengthOf(lines, 1)
        assert.match(lines[0]!, /Work was stopped, because its lock's scope closed.*"k".*Effect\.scoped/)
      }))
  }

  /** The scope releases the first worker's lock before it interrupts the second, which gets the lock in between. */
  const standby = (work: Program<Scope.Scope>, drainMillis = 50) =>
    Effect.gen(function*() {
      for (let i = 0; i < 2; i++) yield* Effect.forkScoped(Effect.interruptible(Effect.andThen(work, Effect.never)))
      yield* Effect.addFinalizer(() => Effect.sleep(drainMillis))
      yield* Effect.sleep(100)
    })

  /** The application's layer closes right after its scope. */
  const inApplication = (program: Program) => Effect.provide(program, Layer.fresh(Dlock.layerMemory))

  it.effect("A standby whose scope closes long before its layer gets one warning", () =>
    Effect.gen(function*() {
      const lines = yield* linesOf(Effect.scoped(standby(Dlock.lock("k"), 2_000)))
      assert.lengthOf(lines, 1)
      assert.include(lines[0], "Work was stopped, because its lock's scope closed")
    }))

  areQuiet({
    "a standby at a shutdown": inApplication(Effect.scoped(standby(Dlock.lock("k")))),
    "a standby in a layer": inApplication(Effect.provide(Effect.void, Layer.effectDiscard(standby(Dlock.lock("k"))))),
    "a standby with a timeout": inApplication(Effect.scoped(standby(Effect.timeout(Dlock.lock("k"), 5_000)))),
    "a standby with its own scope, at a slow shutdown": Effect.scoped(
      standby(Effect.scoped(Effect.andThen(Dlock.lock("k"), Effect.never)), 2_000)
    ),
    "a fiber that outlives its own scope": Effect.andThen(Effect.scoped(Dlock.once("k")), Effect.sleep("2 seconds"))
  })
})

describe("a key that the caller's own scope holds", () => {
  const attempt = (work: Program, options?: Lock.Options) =>
    Effect.flatMap(Dlock.once("k", options), (lock) => lock.guard(work))
  const failed = Effect.flip(attempt(Effect.fail("503")))
  const refused = Effect.flip(Dlock.once("k"))

  it.effect("A retry of failed work gets one warning", () =>
    Effect.gen(function*() {
      const lines = yield* linesOf(
        attempt(Effect.fail("503")).pipe(Effect.retry({ times: 3 }), Effect.scoped, Effect.flip)
      )
      assert.lengthOf(lines, 1)
      assert.match(lines[0]!, /cannot be retried.*"k".*its own `Effect.scoped`/)
    }))

  it.effect("The error says so, and keeps its fields. Another scope gets the usual message", () =>
    Effect.gen(function*() {
      const other = yield* Effect.forkChild(Effect.delay(Effect.scoped(refused), 1))
      yield* Dlock.once("k", { metadata: "me" })
      const error = yield* refused
      assert.deepInclude(error, { reason: "Held", key: "k", holder: "me" })
      assert.match(error.message, /^"k" is held by me.*own scope holds the key/)
      assert.include((yield* Effect.flip(Dlock.multi("j", "k"))).message, "own scope holds 1 of the keys")
      yield* TestClock.adjust(1)
      assert.notInclude((yield* Fiber.join(other)).message, "own scope")
    }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

  const inOneScope = (...steps: ReadonlyArray<Program<Scope.Scope>>) => Effect.scoped(Effect.all(steps))

  areQuiet({
    "a duplicate in a batch": inOneScope(attempt(Effect.void), refused),
    "a duplicate in a child fiber": inOneScope(
      attempt(Effect.void),
      Effect.flatMap(Effect.forkChild(refused), Fiber.join)
    ),
    "a poller that keeps its partitions": inOneScope(Dlock.once("k"), refused),
    "a throttle": inOneScope(Effect.flip(attempt(Effect.fail("503"), { renew: false })), refused),
    "work that has succeeded since": inOneScope(
      Effect.flatMap(Dlock.once("k"), ({ guard }) => Effect.catch(guard(Effect.fail("503")), () => guard(Effect.void))),
      refused
    ),
    "`withLockIfAvailable`": inOneScope(failed, Dlock.withLockIfAvailable(Effect.die("ran"), "k")),
    "permits": inOneScope(Effect.gen(function*() {
      const semaphore = yield* pool
      yield* Effect.flip((yield* semaphore.take(2)).guard(Effect.fail("503")))
      assert.isTrue(Option.isNone(yield* semaphore.tryTake(1)))
    })),
    "one scope for each attempt": Effect.repeat(Effect.scoped(failed), { times: 3 })
  })
})
