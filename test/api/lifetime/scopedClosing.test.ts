/** A scope, a layer or a leader's term that ends stops its work before it releases. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import { ttl } from "./search.js"
import { makeStage } from "./stage.js"

const closedScope = "Work was stopped, because its lock's scope closed"

describe("a scope that closes under its holder", () => {
  type Fork = (holder: Effect.Effect<unknown, unknown, Scope.Scope>) => Effect.Effect<unknown, never, Scope.Scope>

  it.each<[string, Fork]>([
    ["`forkScoped`", (holder) => Effect.forkScoped(holder)],
    ["a detached fiber", (holder) => Effect.forkDetach(holder)]
  ])("R83: A holder in %s stops before the release, and the log says why", async (_, fork) => {
    const { a, events, queueNext, start, work, world } = await makeStage()
    await start(Effect.andThen(fork(Effect.andThen(a.lock("k"), work("holder"))), Effect.sleep(200)))
    await queueNext()
    await world.elapse(ttl)
    assert.strictEqual(events[0], "holder stops")
    assert.sameMembers(events.slice(1), ["next starts", "scope succeeds"])
    assert.lengthOf(world.logged(closedScope, `"k"`, "`Effect.scoped`"), 1)
  })

  it("R83: The closing waits one ttl for a holder that does not stop", async () => {
    const { a, events, queueNext, start, world } = await makeStage()
    const holder = Effect.andThen(a.lock("k"), Effect.uninterruptible(Effect.never))
    await start(Effect.andThen(Effect.forkDetach(holder), Effect.sleep(200)))
    await queueNext()
    await world.elapse(ttl)
    assert.isEmpty(events)
    await world.elapse(200)
    assert.sameMembers(events, ["next starts", "scope succeeds"])
  })

  it("R83: A holder that lets a child close its scope is not stopped", async () => {
    const { a, events, note, play, world } = await makeStage()
    const scope = await world.run(Scope.make())
    const closeInChild = Effect.flatMap(Effect.forkChild(Scope.close(scope, Exit.void)), Fiber.join)
    await play(Scope.provide(Effect.all([a.lock("k"), closeInChild, Effect.delay(note("goes on"), 10)]), scope), 100)
    assert.deepStrictEqual(events, ["goes on"])
    await world.elapse(ttl)
    assert.isEmpty(world.logs)
  })

  it("R83: A holder that is waiting when its scope closes dies at the grant, and leaves the key free", async () => {
    const { a, b, events, note, queueNext, start, world } = await makeStage()
    world.fork(b.withLock(Effect.sleep(200), "k"))
    await world.elapse(10)
    const late = Effect.catchDefect(Effect.andThen(a.lock("k"), note("works")), (defect) => note(String(defect)))
    await start(Effect.forkDetach(late))
    await queueNext()
    await world.elapse(200)
    assert.lengthOf(events, 3)
    assert.include(events, "next starts")
    assert.match(String(events), /TypeError: effect-dlock: a scope that has closed cannot hold a lock/)
  })
})

describe("a layer that closes under a scoped lock", () => {
  it("R80, R83: A holder in another fiber is interrupted, and the key is released after it", async () => {
    const { a, closeLayer, events, noteEnd, play, queueNext, start, work } = await makeStage()
    await start(Effect.andThen(a.once("k"), work("holder")))
    await queueNext()
    await play(noteEnd("closing", closeLayer), 200)
    assert.strictEqual(events[0], "holder stops")
    assert.sameMembers(events.slice(1), ["scope fails with Expired", "next starts", "closing succeeds"])
  })

  it("R80: It stops a holder without renewal too, and releases after it", async () => {
    const { a, closeLayer, events, play, queueNext, start, work } = await makeStage()
    await start(Effect.andThen(a.once("k", { renew: false }), work("holder")))
    await queueNext()
    await play(closeLayer, ttl / 2)
    assert.strictEqual(events[0], "holder stops")
    assert.include(events, "next starts")
  })

  it("R83: A layer that the holder has provided inside its scope stops nothing", async () => {
    const { events, note, start } = await makeStage()
    await start(Effect.andThen(Effect.provide(Dlock.once("k"), Dlock.layerMemory), Effect.delay(note("goes on"), 10)))
    assert.deepStrictEqual(events, ["goes on", "scope succeeds"])
  })

  it.each([["has ended", Effect.void], ["has left the scope", Effect.never]])(
    "R80: The closing does not wait for a lock whose holder %s",
    async (_, rest) => {
      const { a, closeLayer, events, noteEnd, play, queueNext, world } = await makeStage()
      await play(Effect.andThen(Scope.provide(a.once("k"), await world.run(Scope.make())), rest), 100)
      await queueNext()
      await play(noteEnd("closing", closeLayer), 20)
      assert.sameMembers(events, ["next starts", "closing succeeds"])
    }
  )
})

describe("a term of `singleton`", () => {
  for (const end of ["success", "failure", "askRelease"] as const) {
    it(`R83: After ${end}, its resources and children have ended before the next holder starts`, async () => {
      const { a, b, events, note, play, queueNext, start, work } = await makeStage()
      const ends = { success: Effect.void, failure: Effect.fail("no disk"), askRelease: Effect.never }
      const term = Effect.all([
        Effect.addFinalizer(() => Effect.delay(note("resource closes"), 50)),
        Effect.forkScoped(work("scoped fork")),
        Effect.forkChild(work("child")),
        Effect.delay(ends[end], 200)
      ])
      await start(Effect.andThen(Effect.exit(a.singleton("k", term)), Effect.never))
      await queueNext()
      await play(end === "askRelease" ? b.askRelease("k") : Effect.void, 500)
      assert.sameMembers(events.slice(0, 3), ["resource closes", "scoped fork stops", "child stops"])
      assert.strictEqual(events[3], "next starts")
    })
  }
})
