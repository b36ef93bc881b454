/** How work is told to stop, what the log says if it does not, and the remedies of docs/guarantees.md. */
import * as Edition from "#edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type { Dlock } from "../../../src/index.js"
import type { Lock } from "../../../src/Lock.js"
import { ttl, World } from "./search.js"

type Program = Effect.Effect<unknown, unknown>

/** Runs the program for 100 ms. `work` never ends by itself. */
const begin = async (program: (dlock: Dlock.Service, work: Effect.Effect<never>) => Program) => {
  const world = new World()
  const [dlock, operator] = [await world.process("main"), await world.process("operator")]
  let working = 0
  const work = Effect.acquireUseRelease(
    Effect.sync(() => working++),
    () => Effect.never,
    () => Effect.sync(() => working--)
  )
  const fiber = world.fork(program(dlock, work))
  await world.elapse(100)
  return { world, operator, working: () => working, hasEnded: () => Edition.hasEnded(fiber) }
}

describe("a release inside a lost lock", () => {
  const inner: Record<string, (dlock: Dlock.Service, work: Program) => Program> = {
    withLock: (dlock, work) => dlock.withLock(work, "inner", { ttl: "1 hour" }),
    singleton: (dlock, work) => dlock.singleton("inner", work, { ttl: "1 hour" }),
    "a scope": (dlock, work) => Effect.scoped(Effect.andThen(dlock.lock("inner", { ttl: "1 hour" }), work)),
    "a handle": (dlock, work) =>
      Effect.scoped(Effect.flatMap(
        dlock.lock("inner", { ttl: "1 hour" }),
        (lock) => Effect.ensuring(work, Effect.ignore(lock.release))
      ))
  }
  const outer: typeof inner = {
    withLock: (dlock, work) => dlock.withLock(work, "outer"),
    "a scope": (dlock, work) =>
      Effect.scoped(Effect.flatMap(dlock.lock("outer"), (lock) => Effect.raceFirst(work, lock.lost)))
  }
  for (const [name, form] of Object.entries(inner)) {
    it(`R63: That of ${name} is not awaited, even if it is under way, and still arrives`, async () => {
      for (const around of Object.values(outer)) {
        for (const work of [Effect.never, Effect.sleep(ttl / 2)]) {
          const { hasEnded, operator, world } = await begin((dlock) => around(dlock, form(dlock, work)))
          world.offline.add("main")
          await world.elapse(ttl - 100)
          assert.isTrue(hasEnded())
          world.offline.clear()
          const next = world.fork(operator.withLock(Effect.void, "inner"))
          await world.elapse(10_000)
          assert.isTrue(Edition.hasEnded(next))
          assert.lengthOf(world.logged("not released at once"), 1)
        }
      }
    })
  }

  it("R63: A scope that goes on after a loss waits for its later releases", async () => {
    const { hasEnded, world } = await begin((dlock) =>
      Effect.scoped(Effect.all([
        Effect.tap(dlock.lock("lost", { maxHold: 10 }), (lock) => lock.guard(Effect.void)),
        Effect.tap(dlock.lock("lost meanwhile", { maxHold: 150 }), (lock) => lock.guard(Effect.void)),
        dlock.lock("left to expire", { renew: false, ttl: 150 }),
        Effect.delay(dlock.withLock(Effect.sleep(200), "later"), 50)
      ]))
    )
    world.offline.add("main")
    await world.elapse(ttl)
    assert.isFalse(hasEnded())
  })

  it("R63: The loss of another fiber's lock does not end the wait", async () => {
    const { hasEnded, world } = await begin((dlock, work) => {
      const nested = dlock.withLock(dlock.withLock(Effect.sleep(200), "inner"), "outer", {
        ttl: "1 hour",
        awaitRelease: false
      })
      return Effect.andThen(Effect.forkDetach(dlock.withLock(Effect.uninterruptible(work), "other")), nested)
    })
    world.offline.add("main")
    await world.elapse(ttl + 1_000)
    assert.isFalse(hasEnded())
  })
})

describe("work that outlasts its lease", () => {
  const slowly = (work: Program) => Effect.ensuring(work, Effect.sleep(150))
  const workers = (work: Program) =>
    Stream.runDrain(Stream.mapEffect(Stream.range(1, 16), () => work, { concurrency: 16 }))
  const lose = async (program: Parameters<typeof begin>[0]) => {
    const { operator, working, world } = await begin(program)
    world.fork(operator.forceRelease("k"))
    await world.elapse(1)
    const late = working()
    await world.elapse(60_000)
    return { late, warnings: world.logged(`"k" is still running`).length }
  }

  it("G76: Uninterruptible work is logged once, and `Effect.interruptible` lets it stop", async () => {
    const twice = (work: Program) => (lock: Lock) =>
      Effect.all([lock.guard(work), lock.guard(work)], { concurrency: 2 })
    assert.deepStrictEqual(
      await lose((dlock, work) => dlock.withLock(twice(Effect.uninterruptible(work)), "k")),
      { late: 2, warnings: 1 }
    )
    assert.deepStrictEqual(
      await lose((dlock, work) => Effect.uninterruptible(dlock.withLock(Effect.interruptible(work), "k"))),
      { late: 0, warnings: 0 }
    )
  })

  it("G76: Workers that stop one after the other are logged, and `guard` stops them together", async () => {
    const scoped = (work: Program) =>
      Effect.scoped(Effect.andThen(Effect.replicateEffect(Effect.forkScoped(work), 16), Effect.never))
    assert.deepStrictEqual(await lose((dlock, work) => dlock.withLock(scoped(slowly(work)), "k")), {
      late: 15,
      warnings: 1
    })
    for (const many of [scoped, workers]) {
      assert.deepStrictEqual(
        await lose((dlock, work) => dlock.withLock((lock) => many(lock.guard(slowly(work))), "k")),
        { late: 0, warnings: 0 }
      )
    }
  })
})

describe("a request to stop", () => {
  /** Its finalizer needs its fork. */
  const flushing = <R>(fork: (writer: Effect.Effect<unknown>) => Effect.Effect<unknown, never, R>) =>
    Effect.gen(function*() {
      const [asked, done] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
      yield* fork(Effect.all([Deferred.await(asked), Effect.sleep(10), Deferred.succeed(done, undefined)]))
      return yield* Effect.ensuring(
        Effect.never,
        Effect.andThen(Deferred.succeed(asked, undefined), Deferred.await(done))
      )
    })

  const endsAfter = async (event: "askRelease" | "forceRelease", body: Program) => {
    const { hasEnded, operator, world } = await begin((dlock) => dlock.withLock(body, "k"))
    world.fork(operator[event]("k"))
    await world.elapse(100)
    return hasEnded()
  }

  it("G77: Finalizers and forks stop in the same order as after an interruption", async () => {
    const direct = flushing(Effect.forkChild)
    for (const body of [direct, Effect.flatMap(Effect.forkChild(direct), Fiber.join)]) {
      const plain = await begin(() =>
        Effect.flatMap(Effect.forkChild(body), (one) => Effect.delay(Fiber.interrupt(one), 10))
      )
      assert.strictEqual(await endsAfter("askRelease", body), plain.hasEnded())
    }
  })

  it("G77: A finalizer can use a fork of a scope, even after a loss", async () => {
    assert.isTrue(await endsAfter("forceRelease", Effect.scoped(flushing(Effect.forkScoped))))
  })

  it("G77: If the lease then ends, the forks stop at once", async () => {
    const { operator, working, world } = await begin((dlock, work) => {
      const parent = Effect.andThen(Effect.forkChild(work), Effect.ensuring(Effect.never, Effect.sleep("1 hour")))
      return dlock.withLock(Effect.andThen(Effect.forkChild(parent), Effect.never), "k")
    })
    world.fork(Effect.andThen(operator.askRelease("k"), Effect.delay(operator.forceRelease("k"), 50)))
    await world.elapse(100)
    assert.strictEqual(working(), 0)
  })
})

describe("a singleton whose job blocks the event loop for longer than its ttl", () => {
  const play = async (api: string, wait: number | undefined, isLastStep: boolean) => {
    const world = new World()
    let runs = 0
    const block = () => (world.now += ++runs < 6 ? 2 * ttl : 0, runs)
    const job = Effect.tap(Effect.sync(block), () => isLastStep ? Effect.void : Effect.sleep(10))
    const call = api === "effects"
      ? world.run(Effect.catch((await world.process("a")).singleton("k", job, { wait }), Effect.succeed))
      : (await world.instance("a")).singleton("k", () => world.run(job), { wait }).catch((error: unknown) => error)
    await world.elapse(600_000)
    return { result: await call, runs, losses: world.logged("A lock was lost", `"k", reason Expired`).length }
  }

  for (const api of ["effects", "promises"]) {
    it(`G100: With \`wait: 0\`, a finished job returns its value (${api})`, async () => {
      assert.deepStrictEqual(await play(api, 0, true), { result: 1, runs: 1, losses: 1 })
    })

    it(`G100: With \`wait: 0\`, the third expiry in a row fails the call (${api})`, async () => {
      const { result, ...counts } = await play(api, 0, false)
      assert.deepInclude(result as object, { _tag: "BackendError", operation: "singleton", outcome: "Unknown" })
      assert.match((result as Error).message, /twice its longest step\. If such steps follow each other, .* ten times/)
      assert.deepStrictEqual(counts, { runs: 3, losses: 3 })
    })

    it(`G100: A call that waits starts again after every loss (${api})`, async () => {
      assert.deepStrictEqual(await play(api, undefined, true), { result: 6, runs: 6, losses: 5 })
    })
  }
})
