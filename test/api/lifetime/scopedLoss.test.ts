/** Which work the loss of a scoped lock stops, and which scopes it fails. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import type { Lock } from "../../../src/index.js"
import { ttl } from "./search.js"
import type { Stage } from "./stage.js"
import { makeStage } from "./stage.js"

type Use = (lock: Lock.Lock) => Effect.Effect<unknown, unknown>

describe("a scoped lock that is lost", () => {
  it("G115: In an outage, the holder has stopped before the next one starts", async () => {
    const { a, events, queueNext, start, work, world } = await makeStage()
    await start(Effect.andThen(a.once("k"), work("holder", 0)))
    await queueNext()
    world.offline.add("a")
    await world.elapse(2 * ttl)
    assert.deepStrictEqual(events, ["holder stops", "scope fails with Unreachable", "next starts"])
    assert.isEmpty(world.logged("scope"))
  })

  it("G115, G48: `askRelease` stops the holder and its forks, and then the key passes on", async () => {
    const { a, b, events, play, queueNext, start, work } = await makeStage()
    await start(Effect.all([a.once("k"), Effect.forkChild(work("fork", 200)), work("holder")]))
    await queueNext()
    await play(b.askRelease("k"), 400)
    assert.deepStrictEqual(events.slice(0, 2), ["holder stops", "fork stops"])
    assert.sameMembers(events.slice(2), ["next starts", "scope fails with Revoked"])
  })

  it("G115: With `awaitRelease: false`, the holder stops and its scope fails", async () => {
    const { a, b, events, play, start, work } = await makeStage()
    await start(Effect.andThen(a.once("k", { awaitRelease: false }), work("holder")))
    await play(b.forceRelease("k"), 100)
    assert.deepStrictEqual(events, ["holder stops", "scope fails with Revoked"])
  })

  for (const keys of [["j", "k"], ["k", "j"]]) {
    for (const scopes of ["one scope", "nested scopes"]) {
      it(`R83: After the loss of ${keys.join(" and ")} in ${scopes}, the fiber goes on`, async () => {
        const { a, b, events, note, noteEnd, play, work } = await makeStage()
        const inner = Effect.andThen(a.once("k"), work("holder"))
        const outer = Effect.andThen(a.once("j"), scopes === "one scope" ? inner : Effect.scoped(inner))
        await play(Effect.andThen(noteEnd("scope", Effect.scoped(outer)), Effect.delay(note("goes on"), 10)), 100)
        await play(Effect.forEach(keys, (key) => b.forceRelease(key)), 200)
        assert.deepStrictEqual(events, ["holder stops", "scope fails with Revoked", "goes on"])
      })
    }
  }

  it("R83: A handler inside the scope does not get the loss", async () => {
    const { a, b, events, note, play, start, work } = await makeStage()
    await start(Effect.catch(Effect.andThen(a.once("k"), work("holder")), () => note("handled")))
    await play(b.forceRelease("k"), 100)
    assert.deepStrictEqual(events, ["holder stops", "scope fails with Revoked"])
  })

  it("R83: A retry around the scope acquires again", async () => {
    const { a, b, events, note, play, work } = await makeStage()
    await play(
      Effect.retry(Effect.scoped(Effect.all([a.lock("k"), note("starts"), work("holder")])), { times: 1 }),
      100
    )
    await play(b.forceRelease("k"), 100)
    assert.deepStrictEqual(events, ["starts", "holder stops", "starts"])
  })

  const afterLoss = (effect: Effect.Effect<unknown, unknown>) => Effect.delay(Effect.exit(effect), 200)

  it.each<[string, Use, ReadonlyArray<string>]>([
    ["a `guard` that reports it", (lock) => Effect.exit(lock.guard(Effect.never)), ["goes on", "scope succeeds"]],
    ["a `lost` that reports it", (lock) => Effect.exit(lock.lost), ["goes on", "scope succeeds"]],
    ["a `guard` that has ended", (lock) => lock.guard(Effect.void), ["goes on", "scope fails with Revoked"]],
    ["a `lost` that was given up", (lock) => Effect.timeoutOption(lock.lost, 10), [
      "goes on",
      "scope fails with Revoked"
    ]],
    [
      "a `guard` that has ended, and a `check` that reports it",
      (lock) => Effect.andThen(lock.guard(Effect.void), afterLoss(lock.check)),
      ["goes on", "scope succeeds"]
    ],
    ["`check` alone", (lock) => Effect.andThen(lock.check, afterLoss(lock.check)), ["scope fails with Revoked"]]
  ])("G115, R83: The loss, with %s", async (_, use, expected) => {
    const { a, b, events, note, play, start } = await makeStage()
    await start(Effect.andThen(Effect.flatMap(a.once("k"), use), Effect.delay(note("goes on"), 300)))
    await play(b.forceRelease("k"), 1_000)
    assert.deepStrictEqual(events, expected)
  })

  it("R83: A lock that was acquired under `Effect.timeout` stops its caller, and fails the scope", async () => {
    const { a, b, events, note, play, start } = await makeStage()
    await start(Effect.andThen(Effect.timeout(a.lock("k"), 1_000), Effect.delay(note("goes on"), 300)))
    await play(b.forceRelease("k"), 1_000)
    assert.deepStrictEqual(events, ["scope fails with Revoked"])
  })
})

describe("work that no loss stops", () => {
  it.each<[string, Use, Lock.Options?]>([
    ["`release`", (lock) => lock.release],
    ["`handOver`", (lock) => lock.handOver],
    ["an expiry without renewal", () => Effect.void, { renew: false }]
  ])("R83: The holder goes on after %s, and its scope succeeds", async (...[, use, options]) => {
    const { a, events, note, start, world } = await makeStage()
    await start(Effect.andThen(Effect.flatMap(a.once("k", options), use), Effect.delay(note("goes on"), 2 * ttl)))
    await world.elapse(3 * ttl)
    assert.deepStrictEqual(events, ["goes on", "scope succeeds"])
  })

  it.each<[string, (stage: Stage, scope: Scope.Scope) => Effect.Effect<unknown, unknown>]>([
    ["filled a scope for others", ({ a }, scope) => Scope.provide(a.once("k"), scope)],
    ["built a layer", ({ a }, scope) => Layer.buildWithScope(Layer.effectDiscard(a.once("k")), scope)]
  ])("R83: A fiber that has %s goes on, and whoever closes the scope gets the loss", async (_, fill) => {
    const stage = await makeStage()
    const { b, events, note, noteEnd, play, world } = stage
    const scope = await world.run(Scope.make())
    await play(Effect.andThen(fill(stage, scope), Effect.delay(note("goes on"), 500)), 100)
    await play(b.forceRelease("k"), 100)
    await play(noteEnd("closing", Scope.close(scope, Exit.void)), 1_000)
    assert.deepStrictEqual(events, ["closing fails with Revoked", "goes on"])
  })
})

describe("the log after a loss", () => {
  it("G99: A holder that does not stop is logged once", async () => {
    const { a, b, play, start, world } = await makeStage()
    await start(Effect.andThen(a.once("k"), Effect.uninterruptible(Effect.never)))
    await play(b.forceRelease("k"), 10 * ttl)
    assert.lengthOf(world.logged(`The work under "k" is still running although its lock is lost`), 1)
    assert.lengthOf(world.logs, 1)
  })

  it("G99: A holder that ignores `askRelease` is logged once", async () => {
    const { a, b, play, start, world } = await makeStage()
    await start(Effect.andThen(a.once("k"), Effect.uninterruptible(Effect.never)))
    await play(b.askRelease("k"), 2 * ttl)
    assert.lengthOf(world.logged(`The work under "k" was asked to stop, but still holds its lock`), 1)
    assert.lengthOf(world.logs, 1)
  })

  it("G99: A forked worker that has stopped for good in an open scope is logged once", async () => {
    const { a, b, events, play, start, work, world } = await makeStage()
    await start(Effect.andThen(Effect.forkScoped(Effect.andThen(a.once("k"), work("worker"))), Effect.never))
    await play(b.forceRelease("k"), 10 * ttl)
    assert.deepStrictEqual(events, ["worker stops"])
    assert.lengthOf(world.logged(`"k" is lost (Revoked)`, "has stopped for good", "`Singleton.layer`"), 1)
    assert.lengthOf(world.logs, 1)
  })
})
