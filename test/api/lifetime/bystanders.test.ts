/** A fiber that has only waited for a holder, or has locked for others, is not the holder of that lock. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FiberMap from "effect/FiberMap"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Pool from "effect/Pool"
import * as RcMap from "effect/RcMap"
import * as Scope from "effect/Scope"
import * as ScopedRef from "effect/ScopedRef"
import type { Lock } from "../../../src/index.js"
import { Dlock } from "../../../src/index.js"
import type { Cast, Program } from "./bystanders.js"
import { assertSpared, makeCast, revoke } from "./bystanders.js"

type Take = (cast: Cast) => Effect.Effect<Lock.Lease, unknown, Scope.Scope>

const unbounded = { concurrency: "unbounded" } as const

/** It locks beside a slower step, and releases by hand, because it shares its scope with the other workers. */
const otherWorker = ({ a }: Cast, work: Effect.Effect<void>) =>
  Effect.forkScoped(Effect.flatMap(
    Effect.all([a.lock("k"), Effect.sleep(10)], unbounded),
    ([lock]) => Effect.ensuring(work, Effect.ignore(lock.release))
  ))

/** A race of its own, which must not collect the other locks of the scope. */
const ownTimedLock = ({ a }: Cast) => Effect.flatMap(Effect.timeout(a.lock("own"), 9_000), (lock) => lock.release)

/** Its clean-up makes the fiber that interrupts it wait. */
const endlessTask = ({ a }: Cast) => Effect.andThen(a.lock("k"), Effect.ensuring(Effect.never, Effect.sleep(10)))

const failingTask = ({ a }: Cast) => Effect.andThen(a.lock("k"), Effect.fail("no disk"))

const thenBystander = (before: Program): Program => (cast) => Effect.andThen(before(cast), cast.bystander)

describe("the loss of another fiber's lock in the same scope", () => {
  it.each<[string, Program]>([
    ["awaited a task", ({ a }) => Effect.flatMap(Effect.forkScoped(a.lock("k")), Fiber.await)],
    [
      "joined a task that failed",
      (cast) => Effect.ignore(Effect.flatMap(Effect.forkChild(failingTask(cast)), Fiber.join))
    ],
    [
      "cancelled a task",
      (cast) => Effect.flatMap(Effect.forkChild(endlessTask(cast)), (task) => Effect.delay(Fiber.interrupt(task), 30))
    ],
    ["let a task time out", (cast) => Effect.ignore(Effect.timeout(endlessTask(cast), 30))],
    ["run a task that failed under a timeout", (cast) => Effect.ignore(Effect.timeout(failingTask(cast), 9_000))],
    ["run a task that lost a race", (cast) => Effect.raceFirst(endlessTask(cast), Effect.sleep(30))],
    ["waited for `FiberSet.awaitEmpty`", ({ a }) =>
      Effect.flatMap(
        FiberSet.make(),
        (set) => Effect.andThen(FiberSet.run(set, a.lock("k")), FiberSet.awaitEmpty(set))
      )],
    ["got a failure from `FiberMap.join`", (cast) =>
      Effect.flatMap(
        FiberMap.make<string>(),
        (map) => Effect.andThen(FiberMap.run(map, "task", failingTask(cast)), Effect.ignore(FiberMap.join(map)))
      )],
    [
      "waited for a `Deferred` at a task's end",
      ({ a }) =>
        Effect.flatMap(Deferred.make<void>(), (done) =>
          Effect.andThen(
            Effect.forkScoped(Effect.ensuring(a.lock("k"), Deferred.succeed(done, undefined))),
            Deferred.await(done)
          ))
    ]
  ])("R83: A fiber that has %s goes on", (_, before) => assertSpared(thenBystander(before), "fails with Revoked"))

  it("R83: A fiber that has taken another key under a timeout goes on", () =>
    assertSpared(
      (cast) => Effect.all([otherWorker(cast, Effect.never), Effect.sleep(30), ownTimedLock(cast), cast.bystander]),
      "fails with Revoked"
    ))

  it("R83: A dispatcher that has locked under a timeout goes on if its worker uses `guard`", () =>
    assertSpared(
      thenBystander(({ timed }) => Effect.flatMap(timed, (lock) => Effect.forkScoped(lock.guard(Effect.never)))),
      "succeeds"
    ))
})

describe("the loss of a lock in another scope", () => {
  const task = ({ a, app }: Cast) => Scope.provide(Effect.forkScoped(Effect.tap(a.lock("k"), Effect.sleep(30))), app)

  it.each<[string, Program]>([
    ["joins a task of the application", (cast) => Effect.flatMap(task(cast), Fiber.join)],
    [
      "joins a task of the application under a timeout",
      (cast) => Effect.flatMap(task(cast), (task) => Effect.timeout(Fiber.join(task), 9_000))
    ],
    [
      "joins a task that has locked under a timeout",
      ({ app, timed }) => Effect.flatMap(Scope.provide(Effect.forkScoped(timed), app), Fiber.join)
    ],
    [
      "joins a task of another root fiber",
      (cast) => Effect.flatMap(Effect.promise(() => cast.world.run(task(cast))), Fiber.join)
    ],
    ["fills the application's scope under a timeout", ({ app, timed }) => Scope.provide(timed, app)],
    [
      "has a timeout around filling the application's scope",
      ({ a, app }) => Effect.timeout(Scope.provide(a.lock("k"), app), 9_000)
    ]
  ])("R83: A request that %s goes on", (_, before) => assertSpared(thenBystander(before), "succeeds"))

  it("R83: A fiber without a scope that joins a task goes on", async () => {
    const cast = await makeCast()
    const joined = Effect.flatMap(Scope.provide(Effect.forkScoped(cast.timed), cast.app), Fiber.join)
    await cast.play(Effect.andThen(joined, cast.bystander), 100)
    await revoke(cast)
    assert.deepStrictEqual(cast.events, ["begins", "1 revoked", "goes on"])
  })

  it("R83: The second caller of a cached lock goes on in its own scope", () =>
    assertSpared(
      ({ a, app, bystander }) =>
        Effect.flatMap(Effect.cached(a.lock("k")), (cached) =>
          Effect.all([Scope.provide(cached, app), Effect.scoped(Effect.andThen(cached, bystander))], unbounded)),
      "succeeds"
    ))

  it("R83: A fiber that has waited for a promise's handle under a timeout goes on", async () => {
    const cast = await makeCast()
    const dlock = await cast.world.instance("c")
    await cast.start(Effect.andThen(Effect.timeout(Effect.promise(() => dlock.acquire("k")), 9_000), cast.bystander))
    await revoke(cast)
    assert.deepStrictEqual(cast.events, ["begins", "1 revoked", "goes on", "scope succeeds"])
  })

  it("R83: The requests that have waited for a `ManagedRuntime` that locks go on", async () => {
    const cast = await makeCast()
    const { bystander, events, timed, world } = cast
    const inWorld = await world.run(TestEdition.layerOfFiber)
    const runtime = ManagedRuntime.make(Layer.provideMerge(Layer.effectDiscard(timed), inWorld))
    for (let i = 0; i < 3; i++) runtime.runFork(Effect.scoped(bystander))
    await world.elapse(100)
    await revoke(cast)
    assert.deepStrictEqual(events, ["begins", "begins", "begins", "1 revoked", "goes on", "goes on", "goes on"])
  })
})

describe.each<[string, Take]>([
  ["a lock", ({ a }) => a.lock("k")],
  ["a lock under a timeout", ({ timed }) => timed]
])("the loss of %s that is a shared resource", (_, take) => {
  it.each<[string, Program]>([
    ["`RcMap`", (cast) =>
      Effect.flatMap(
        RcMap.make({ lookup: (_: string) => take(cast), idleTimeToLive: 60_000 }),
        (map) => Effect.scoped(RcMap.get(map, "k"))
      )],
    [
      "`Pool`",
      (cast) => Effect.flatMap(Pool.make({ acquire: take(cast), size: 1 }), (pool) => Effect.scoped(Pool.get(pool)))
    ],
    ["`ScopedRef`", (cast) => ScopedRef.fromAcquire(take(cast))],
    ["`Scope.provide`", (cast) => Scope.provide(take(cast), cast.app)],
    ["`Layer.buildWithScope`", (cast) => Layer.buildWithScope(Layer.effectDiscard(take(cast)), cast.app)]
  ])("R83: A fiber that has got it through %s goes on", async (_, before) => {
    const cast = await makeCast()
    // Like every application, it runs under a layer.
    const layer = Layer.effectDiscard(Effect.sleep(10))
    await cast.start(Effect.provide(Effect.scoped(Effect.andThen(thenBystander(before)(cast), Effect.never)), layer))
    await revoke(cast)
    assert.deepStrictEqual(cast.events, ["begins", "1 revoked", "goes on"])
  })
})

describe("a lock under a timeout that is not lost", () => {
  const dispatcher = (take: Take): Program => (cast) =>
    Effect.flatMap(
      Effect.replicateEffect(
        Effect.flatMap(take(cast), (lease) => Effect.forkScoped(Effect.delay(lease.release, 100))),
        3
      ),
      (workers) => Effect.forEach(workers, Fiber.join)
    )

  it.each<[string, Program]>([
    ["A worker waits for the key of another worker", (cast) =>
      Effect.all([
        otherWorker(cast, Effect.sleep(200)),
        Effect.sleep(30),
        ownTimedLock(cast),
        cast.a.withLock(Effect.void, "k")
      ])],
    ["A dispatcher waits for the key that it has given to a worker", dispatcher(({ timed }) => timed)],
    [
      "A dispatcher waits for the permits that it has given to workers",
      dispatcher(({ a }) =>
        Effect.flatMap(a.semaphore("k", { permits: 2 }), (semaphore) => Effect.timeout(semaphore.take(1), 9_000))
      )
    ],
    [
      "The holder provides the layer inside its scope",
      () => Effect.provide(Effect.andThen(Effect.timeout(Dlock.lock("k"), 9_000), Effect.sleep(10)), Dlock.layerMemory)
    ],
    ["A child of the holder closes the scope", ({ timed }) =>
      Effect.flatMap(Scope.make(), (scope) =>
        Scope.provide(
          Effect.andThen(timed, Effect.flatMap(Effect.forkChild(Scope.close(scope, Exit.void)), Fiber.join)),
          scope
        ))],
    ["A layer locks, and the application ends", () =>
      Effect.provide(
        Effect.sleep(10),
        Layer.provide(Layer.effectDiscard(Effect.timeout(Dlock.lock("k"), 9_000)), Dlock.layerMemory)
      )]
  ])("R83: %s, and nothing fails", async (_, program) => {
    const cast = await makeCast()
    await cast.start(Effect.andThen(program(cast), Effect.delay(cast.note("goes on"), 10)))
    await cast.world.elapse(1_000)
    assert.deepStrictEqual(cast.events, ["goes on", "scope succeeds"])
  })

  it("R83: Its key is still refused as re-entrant inside its `guard`", async () => {
    const { a, timed, world } = await makeCast()
    const nested = Effect.flatMap(timed, (lock) => lock.guard(a.withLock(Effect.void, "k")))
    const error = world.run(Effect.flip(Effect.scoped(nested)))
    await world.elapse(100)
    assert.deepInclude(await error, { _tag: "LockAcquisitionError", reason: "Reentrant" })
  })

  it("R83: A fiber that ends with a scoped lock has an exit that equals a plain one", async () => {
    const { a, app, world } = await makeCast()
    const fiber = world.fork(Scope.provide(Effect.as(a.lock("k"), 1), app))
    await world.elapse(100)
    const exit = await world.run(Fiber.await(fiber))
    assert.deepStrictEqual(exit, Exit.succeed(1))
    assert.isTrue(Equal.equals(exit, Exit.succeed(1)))
  })
})
