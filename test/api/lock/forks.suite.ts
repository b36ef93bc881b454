/** G77: the loss of a lock interrupts the child fibers that its effect has forked, and no others. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Dlock } from "../../../src/index.js"
import { runForkedFibers } from "../../support/until.js"

type Program<A = unknown> = Effect.Effect<A, unknown, Dlock.Dlock | Scope.Scope>

/** Named pieces of work that never end by themselves. */
const makeJobs = () => {
  const running = new Set<string>()
  const work = (name: string, cleanup: Effect.Effect<unknown> = Effect.void) =>
    Effect.acquireUseRelease(
      Effect.sync(() => running.add(name)),
      () => Effect.interruptible(Effect.never),
      () => Effect.andThen(cleanup, Effect.sync(() => running.delete(name)))
    )
  return {
    work,
    /** Returns when the work has started. */
    fork: (name: string, cleanup?: Effect.Effect<unknown>) =>
      Effect.tap(Effect.forkChild(work(name, cleanup)), () => runForkedFibers),
    expectRunning: (...names: ReadonlyArray<string>) => Effect.sync(() => assert.sameMembers([...running], [...names]))
  }
}

const revoke = (key: string) =>
  Effect.forEach(["lock", "semaphore", "readWriteLock"] as const, (kind) => Dlock.forceRelease(key, kind))

const lose = (key: string) => Effect.andThen(revoke(key), Effect.never)

const expectLoss = (call: Program) =>
  Effect.map(Effect.flip(call), (error) => assert.instanceOf(error, Dlock.LockLostError))

/** The fibers that a call can run in. On Effect 3, the forks of a worker belong to the fiber around it. */
const places: Record<string, (program: Program) => Program> = {
  "a plain fiber": (program) => program,
  "a worker": (program) => Effect.all([program, Effect.void], { concurrency: 2 }),
  "a worker of a worker": (program) =>
    Effect.all([Effect.all([program, Effect.void], { concurrency: 2 }), Effect.void], { concurrency: 2 }),
  "a timeout": (program) => Effect.timeout(program, "1 day"),
  "a race": (program) => Effect.raceFirst(program, Effect.never)
}

const run = (program: Program) =>
  program.pipe(Effect.scoped, Effect.provide(Dlock.layerMemoryOptions({ ttl: "10 seconds" })), TestEdition.silent)

/** Without `inPlace`, the effect runs in a fiber of its own, so its forks end when it does. */
export const forks = ({ inPlace }: { readonly inPlace: boolean }): void => {
  describe.each(Object.entries(places))("G77: the forks of an effect whose lock is lost, in %s", (_, place) => {
    const test = (title: string, program: (jobs: ReturnType<typeof makeJobs>) => Program) =>
      it.effect(title, () => run(place(Effect.suspend(() => program(makeJobs())))))

    test("Every form stops joined forks, other forks and their forks, and spares those of the caller", (jobs) =>
      Effect.gen(function*() {
        const dlock = yield* Dlock.Dlock
        const semaphore = yield* dlock.semaphore("k", { permits: 2 })
        const both = yield* dlock.readWriteLock("k")
        const body = Effect.gen(function*() {
          const joined = yield* jobs.fork("joined")
          yield* Effect.forkChild(Effect.andThen(jobs.fork("grandchild"), Effect.never))
          yield* Effect.forkChild(Effect.timeout(jobs.work("timed"), "1 day"))
          yield* jobs.fork("unjoined")
          yield* jobs.expectRunning("earlier", "joined", "grandchild", "timed", "unjoined")
          yield* Effect.forkChild(revoke("k"))
          return yield* Fiber.join(joined)
        })
        yield* jobs.fork("earlier")
        const calls: ReadonlyArray<Program> = [
          dlock.withLock(body, "k"),
          dlock.withLockIfAvailable(body, "k"),
          dlock.withMulti(body, ["k", "other"]),
          Effect.scoped(Effect.flatMap(dlock.once("k"), (lock) => lock.guard(body))),
          semaphore.withPermits(1)(body),
          both.withRead(body),
          both.withWrite(body)
        ]
        for (const call of calls) yield* Effect.andThen(expectLoss(call), jobs.expectRunning("earlier"))
        yield* jobs.fork("later")
        yield* jobs.expectRunning("earlier", "later")
      }))

    test("The forks of the effect's own workers stop", (jobs) => {
      const worker = (name: string) => Effect.flatMap(jobs.fork(name), Fiber.join)
      const body = Effect.all([worker("a"), worker("b"), Effect.andThen(jobs.fork("c"), lose("k"))], { concurrency: 3 })
      return Effect.andThen(expectLoss(Dlock.withLock(body, "k")), jobs.expectRunning())
    })

    test("Detached fibers and those of an outer scope go on", (jobs) =>
      Effect.gen(function*() {
        const detached = yield* Deferred.make<Fiber.Fiber<never>>()
        const body = Effect.forkDetach(jobs.work("detached")).pipe(
          Effect.flatMap((fiber) => Deferred.succeed(detached, fiber)),
          Effect.andThen(Effect.forkScoped(jobs.work("scoped"))),
          Effect.andThen(jobs.fork("child")),
          Effect.andThen(lose("k"))
        )
        yield* expectLoss(Dlock.withLock(body, "k"))
        yield* jobs.expectRunning("detached", "scoped")
        yield* Fiber.interrupt(yield* Deferred.await(detached))
      }))

    test("The loss of an inner lock spares the forks of the outer effect", (jobs) =>
      Dlock.withLock(
        jobs.fork("outer").pipe(
          Effect.andThen(expectLoss(Dlock.withLock(Effect.andThen(jobs.fork("inner"), lose("inner")), "inner"))),
          Effect.andThen(runForkedFibers),
          Effect.andThen(jobs.expectRunning("outer"))
        ),
        "outer"
      ))

    for (const [first, second] of [["inner", "outer"], ["outer", "inner"]] as const) {
      test(`Two nested losses stop all forks, however soon the ${second} follows the ${first}`, (jobs) =>
        Effect.gen(function*() {
          yield* jobs.fork("earlier")
          for (const turns of [0, 1, 2, 3, 5, 8, 50]) {
            const pause = Effect.forEach(Array.from({ length: turns }), () => Effect.yieldNow)
            const losing = Effect.forkScoped(Effect.all([Dlock.forceRelease(first), pause, Dlock.forceRelease(second)]))
            const inner = Effect.all([jobs.fork("inner"), losing, Effect.ensuring(Effect.never, runForkedFibers)])
            const outer = Effect.all([jobs.fork("outer"), Effect.exit(Dlock.withLock(inner, "inner")), Effect.never])
            yield* expectLoss(Dlock.withLock(outer, "outer"))
            yield* jobs.expectRunning("earlier")
            yield* runForkedFibers
          }
        }))
    }

    test("The call returns after the finalizers of the forks, and does not cut them short", (jobs) =>
      Effect.gen(function*() {
        let isClean = false
        const steps = Effect.all([runForkedFibers, runForkedFibers, Effect.sync(() => isClean = true)])
        const cleanup = Effect.flatMap(Effect.forkChild(Effect.interruptible(steps)), Fiber.await)
        const body = Effect.andThen(jobs.fork("slow", cleanup), Effect.ensuring(lose("k"), runForkedFibers))
        yield* expectLoss(Dlock.withLock(body, "k"))
        yield* jobs.expectRunning()
        // Effect 3 itself interrupts the children of a fiber again when it ends.
        if (inPlace) assert.isTrue(isClean)
      }))

    test("What an uninterruptible effect forks after the loss stops when the effect ends", (jobs) => {
      const body = Effect.all([revoke("k"), runForkedFibers, jobs.fork("late"), jobs.expectRunning("late")])
      return Effect.andThen(expectLoss(Dlock.withLock(Effect.uninterruptible(body), "k")), jobs.expectRunning())
    })

    test("The next run of a singleton does not overlap the forks of the last one", (jobs) =>
      Effect.gen(function*() {
        let runs = 0
        const first = Effect.andThen(jobs.fork("first", Effect.sleep("8 seconds")), lose("k"))
        const body = Effect.suspend(() => ++runs === 1 ? first : jobs.expectRunning())
        const time = Effect.forever(Effect.andThen(runForkedFibers, TestClock.adjust("1 second")))
        const clock = yield* Effect.forkChild(time)
        yield* Dlock.singleton("k", body)
        yield* Fiber.interrupt(clock)
        assert.strictEqual(runs, 2)
      }))

    if (!inPlace) return

    test("Forks stop at once, even while the effect or their parent cannot be interrupted", (jobs) =>
      Effect.gen(function*() {
        const gate = yield* Deferred.make<void>()
        let seen: Exit.Exit<void> | undefined
        const body = Effect.gen(function*() {
          yield* Effect.forkChild(Effect.uninterruptible(Effect.andThen(jobs.fork("grandchild"), Deferred.await(gate))))
          yield* jobs.fork("child")
          yield* revoke("k")
          yield* runForkedFibers
          seen = yield* Effect.exit(jobs.expectRunning())
          yield* Deferred.succeed(gate, undefined)
        })
        yield* expectLoss(Dlock.withLock(Effect.uninterruptible(body), "k"))
        assert.deepStrictEqual(seen, Exit.void)
      }))

    test("A loss stops what was forked under an inner lock, and spares what was forked under an earlier one", (jobs) =>
      Effect.gen(function*() {
        yield* Dlock.withLock(jobs.fork("earlier"), "k")
        yield* expectLoss(Dlock.withLock(Effect.andThen(Dlock.withLock(jobs.fork("inner"), "inner"), lose("k")), "k"))
        yield* jobs.expectRunning("earlier")
      }))

    test("A lock that is lost after `guard` has returned spares the forks until its scope closes", (jobs) =>
      expectLoss(Effect.scoped(Effect.gen(function*() {
        const lock = yield* Dlock.lock("k")
        yield* lock.guard(jobs.fork("job"))
        yield* Effect.all([revoke("k"), runForkedFibers, jobs.expectRunning("job")])
      }))))
  })

  it.effect("G77: The loss of one worker's lock spares the forks of the other workers", () =>
    run(Effect.gen(function*() {
      const jobs = makeJobs()
      const done = yield* Deferred.make<void>()
      const loser = expectLoss(Dlock.withLock(Effect.all([jobs.fork("a"), runForkedFibers, lose("a")]), "a")).pipe(
        Effect.andThen(jobs.expectRunning("b")),
        Effect.andThen(Deferred.succeed(done, undefined))
      )
      const other = Dlock.withLock(Effect.andThen(jobs.fork("b"), Deferred.await(done)), "b")
      yield* Effect.all([loser, other], { concurrency: 2 })
    })))

  it.live("G77: A loss that is found only when the effect ends stops its forks", () =>
    run(Effect.gen(function*() {
      const jobs = makeJobs()
      const block = Effect.sync(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 350))
      yield* expectLoss(Dlock.withLock(Effect.andThen(jobs.fork("job"), block), "k", { ttl: 300 }))
      yield* jobs.expectRunning()
    })))

  it.effect("G77: The work of stopping a fork does not grow with the number of workers", () =>
    Effect.gen(function*() {
      /** Counts how often the id of a fork is read, which any search among the forks does. */
      const readsPerFork = (workers: number) =>
        Effect.gen(function*() {
          const keys = Array.from({ length: workers }, (_, index) => `${index}`)
          const forked: Array<Fiber.Fiber<never>> = []
          const ready = yield* Deferred.make<void>()
          let reads = 0
          const body = Effect.flatMap(Effect.forkChild(Effect.never), (fork) => {
            const { id } = fork
            Object.defineProperty(fork, "id", { get: () => (reads++, id) })
            if (forked.push(fork) === workers) Deferred.doneUnsafe(ready, Exit.void)
            return Fiber.join(fork)
          })
          const work = Effect.forEach(keys, (key) => expectLoss(Dlock.withLock(body, key)), { concurrency: workers })
          const losses = Effect.andThen(Deferred.await(ready), Effect.forEach(keys, (key) => Dlock.forceRelease(key)))
          const allEnded = Effect.sync(() => assert.isTrue(forked.every(Edition.hasEnded)))
          yield* run(Effect.all([Effect.andThen(work, allEnded), losses], { concurrency: 2 }))
          return reads / workers
        })
      assert.isAtMost(yield* readsPerFork(200), 2 * (yield* readsPerFork(20)))
    }))
}
