/** Scoped locks that a stream, a layer or a fork has acquired, whose fiber does not close their scope (R83). */
import * as Edition from "#edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Lock } from "../../../src/index.js"
import { ttl } from "./search.js"
import { makeStage } from "./stage.js"

type Items = Stream.Stream<unknown, unknown, Scope.Scope>
type Acquire = Effect.Effect<Lock.Lock, unknown, Scope.Scope>

const reachesLastCatch = Edition.Internals.hookLastCatch !== undefined
const step = Effect.sleep(20)

const stages: Record<string, (items: Items) => Items> = {
  "a concurrent stage": Stream.mapEffect(() => step, { concurrency: 2 }),
  "an unordered stage": Stream.mapEffect(() => step, { concurrency: 2, unordered: true }),
  "a concurrent `flatMap`": Stream.flatMap(() => Stream.fromEffect(step), { concurrency: 2 }),
  "`groupedWithin`": (items) => items.pipe(Stream.rechunk(1), Stream.groupedWithin(1, 100), Stream.tap(() => step))
}

const runOf = (acquire: Acquire, stage: (items: Items) => Items) =>
  Stream.runDrain(stage(Stream.tap(Stream.range(0, 1_000), (at) => at === 0 ? Effect.asVoid(acquire) : Effect.void)))

describe.each(Object.entries(stages))("a stream that acquires before %s", (_, stage) => {
  it.for(["directly", "under a timeout"])(
    "G115, R83: A loss ends its run, or the log has the remedy: %s",
    async (how) => {
      const { a, b, events, play, start, world } = await makeStage()
      await start(runOf(how === "directly" ? a.lock("k") : Effect.timeout(a.lock("k"), ttl), stage))
      await play(b.forceRelease("k"), 1_000)
      if (reachesLastCatch) assert.deepStrictEqual([events, world.logs], [["scope fails with Revoked"], []])
      else assert.lengthOf(world.logged(`"k" is lost`, "`withLock` around the run"), 1)
    }
  )
})

describe.runIf(reachesLastCatch)("the last `catch` of a fiber", () => {
  it("G48, R83: After `askRelease`, the key stays locked until the later stages of a stream have stopped", async () => {
    const { a, b, events, note, play, queueNext, start } = await makeStage()
    const slowEnd = (items: Items) => Stream.ensuring(items, Effect.delay(note("last stage stops"), 300))
    await start(runOf(a.lock("k"), (items) => slowEnd(stages["a concurrent stage"]!(items))))
    await queueNext()
    await play(b.askRelease("k"), 1_000)
    assert.strictEqual(events[0], "last stage stops")
    assert.sameMembers(events.slice(1), ["next starts", "scope fails with Revoked"])
  })

  type Handler = (
    worker: Effect.Effect<unknown, unknown, Scope.Scope>,
    handled: Effect.Effect<void>
  ) => Effect.Effect<unknown, unknown, Scope.Scope>

  it.for(Object.entries<Handler>({
    catch: (worker, handled) => Effect.catch(worker, () => handled),
    tapError: (worker, handled) => Effect.tapError(worker, () => handled),
    mapError: (worker) => Effect.mapError(worker, () => "mapped"),
    orDie: (worker) => Effect.orDie(worker),
    retry: (worker) => Effect.retry(worker, { times: 3 }),
    catchCause: (worker) => Effect.catchCause(worker, () => Effect.void)
  }))("R83: In a concurrent worker, `%s` does not change how the scope ends", async ([, handle]) => {
    const { a, b, events, note, play, start, work } = await makeStage()
    const worker = handle(Effect.andThen(a.once("k"), work("worker")), note("handled"))
    await start(Effect.andThen(Effect.all([worker, Effect.sleep(10)], { concurrency: 2 }), note("goes on")))
    await play(b.forceRelease("k"), 1_000)
    assert.deepStrictEqual(events, ["worker stops", "scope fails with Revoked"])
  })

  it.for(["before", "inside and before"])(
    "G115, R83: It does not run after the loss of a lock from before it: %s",
    async (where) => {
      const { a, b, events, note, play, start, work } = await makeStage()
      const inside = where === "before" ? work("worker") : Effect.andThen(a.once("other"), work("worker"))
      const worker = Effect.flatMap(a.once("k"), () => Effect.catchCause(inside, () => note("goes on")))
      await start(Effect.andThen(Effect.forkScoped(worker), Effect.never))
      await play(b.forceRelease("k"), 1_000)
      assert.deepStrictEqual(events, ["worker stops"])
    }
  )

  it("R83: It does not undo an interruption by somebody else", async () => {
    const { a, b, events, note, play, start, work } = await makeStage()
    const worker = Effect.catchCause(Effect.andThen(a.once("k"), work("worker", 300)), () => note("goes on"))
    await start(Effect.andThen(Effect.forkScoped(worker), Effect.sleep(200)))
    await play(b.forceRelease("k"), 1_000)
    assert.deepStrictEqual(events, ["worker stops", "scope fails with Revoked"])
  })
})

describe("a lock whose loss would stop nothing", () => {
  const pause = Effect.sleep(2 * ttl)
  const inScopeOfItsOwn = (lock: Acquire) =>
    Effect.flatMap(Effect.flatMap(Effect.scope, (scope) => Scope.fork(scope)), (scope) => Scope.provide(lock, scope))
  const warningsOf = async (program: (lock: Acquire) => Effect.Effect<unknown, unknown, Scope.Scope>, renew = true) => {
    const { a, start, world } = await makeStage()
    await start(Effect.andThen(program(a.lock("k", { renew })), pause))
    await world.elapse(ttl / 3)
    const early = world.logged("would not stop any work", `"k"`, "`withLock`").length
    await world.elapse(4 * ttl)
    return [early, world.logged("would not stop").length]
  }

  it.for(Object.entries<Parameters<typeof warningsOf>[0]>({
    "a layer": (lock) => Effect.provide(pause, Layer.effectDiscard(lock)),
    "a scope that its fiber has left": inScopeOfItsOwn,
    "a fiber that has ended": (lock) => Effect.forkScoped(lock),
    ...reachesLastCatch && {
      "`Stream.unwrap`": (lock: Acquire) => Stream.runDrain(Stream.unwrap(Effect.as(lock, Stream.fromEffect(pause)))),
      "a concurrent `all`": (lock: Acquire) => Effect.all([lock, step], { concurrency: 2 })
    }
  }))("R83: It says so once, at its first renewal: %s", async ([, program]) => {
    assert.deepStrictEqual(await warningsOf(program), [1, 1])
  })

  it.for(Object.entries<Parameters<typeof warningsOf>[0]>({
    "its own fiber": (lock) => lock,
    "a timeout": (lock) => Effect.timeout(lock, ttl),
    "a worker": (lock) => Effect.forkScoped(Effect.andThen(lock, Effect.never)),
    "a worker that guards": (lock) =>
      Effect.flatMap(inScopeOfItsOwn(lock), (held) => Effect.forkScoped(held.guard(Effect.never))),
    "a guard that follows an `extend`": (lock) =>
      Effect.flatMap(inScopeOfItsOwn(lock), (held) => Effect.andThen(held.extend(), held.guard(pause)))
  }))("R83: Any other lock is quiet: %s", async ([, program]) => {
    assert.deepStrictEqual(await warningsOf(program), [0, 0])
  })

  it("R83: So is a lock without renewal", async () => {
    assert.deepStrictEqual(await warningsOf(inScopeOfItsOwn, false), [0, 0])
  })
})
