/** The winner of a race or a timeout passes its scoped locks to the fiber that has waited for it. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { Dlock } from "../../../src/index.js"
import type { Program } from "./bystanders.js"
import { makeCast } from "./bystanders.js"
import { ttl } from "./search.js"
import { makeStage } from "./stage.js"

type Scoped = Effect.Effect<unknown, unknown, Scope.Scope>

const limit = 9_000
const timeout = (take: Scoped): Scoped => Effect.timeout(take, limit)
const stopped = ["holder stops", "scope fails with Revoked"]

describe.each<[string, (take: Scoped) => Scoped]>([
  ["`timeout`", timeout],
  ["`timeoutOption`", (take) => Effect.timeoutOption(take, limit)],
  ["`timeoutOrElse`", (take) => Effect.timeoutOrElse(take, { duration: limit, orElse: () => Effect.fail("late") })],
  ["`race`", (take) => Effect.race(take, Effect.sleep(limit))],
  ["`raceFirst`", (take) => Effect.raceFirst(Effect.sleep(limit), take)],
  ["`raceAll`", (take) => Effect.raceAll([Effect.fail("no disk"), take, Effect.sleep(limit)])],
  ["nested timeouts", (take) => timeout(timeout(timeout(take)))]
])("a scoped lock that was acquired under %s", (_, race) => {
  it("G115, R83: A loss stops the caller and its later forks, and the fiber can catch it", async () => {
    const { a, b, events, note, noteEnd, play, work } = await makeStage()
    const held = Effect.all([race(a.lock("k")), Effect.forkChild(work("fork", 100)), work("holder")])
    await play(
      Effect.all([
        Effect.forkChild(work("earlier fork")),
        noteEnd("scope", Effect.scoped(held)),
        Effect.delay(note("goes on"), 10),
        Effect.never
      ]),
      100
    )
    await play(b.forceRelease("k"), 500)
    assert.deepStrictEqual(events, ["holder stops", "fork stops", "scope fails with Revoked", "goes on"])
  })

  it("G115: In an outage, a caller that had to queue has stopped before the next holder starts", async () => {
    const { a, b, events, play, queueNext, start, work, world } = await makeStage()
    await play(b.withLock(Effect.sleep(50), "k"), 10)
    await start(Effect.andThen(race(a.lock("k")), work("holder", 0)))
    await queueNext()
    world.offline.add("a")
    await world.elapse(2 * ttl)
    assert.deepStrictEqual(events, ["holder stops", "scope fails with Unreachable", "next starts"])
    assert.isEmpty(world.logged("scope"))
  })

  it("R83: Without a loss, the key is held until the scope closes, and nothing is logged", async () => {
    const { a, events, note, queueNext, start, world } = await makeStage()
    await start(Effect.andThen(race(a.lock("k")), Effect.delay(note("ends"), 2 * ttl)))
    await queueNext()
    await world.elapse(3 * ttl)
    assert.strictEqual(events[0], "ends")
    assert.sameMembers(events.slice(1), ["scope succeeds", "next starts"])
    assert.isEmpty(world.logs)
  })
})

describe("a scoped call under a timeout", () => {
  it.each<[string, Dlock.Kind, (dlock: Dlock.Service) => Scoped]>([
    ["lock", "lock", (dlock) => dlock.lock("k")],
    ["once", "lock", (dlock) => dlock.once("k")],
    ["tryLock", "lock", (dlock) => dlock.tryLock("k")],
    ["multi", "lock", (dlock) => dlock.multi(["j", "k"])],
    ["take", "semaphore", (dlock) => Effect.flatMap(dlock.semaphore("k", { permits: 3 }), (one) => one.take(2))],
    ["tryTake", "semaphore", (dlock) => Effect.flatMap(dlock.semaphore("k"), (one) => one.tryTake(1))],
    ["read", "readWriteLock", (dlock) => Effect.flatMap(dlock.readWriteLock("k"), (both) => both.read)],
    ["write", "readWriteLock", (dlock) => Effect.flatMap(dlock.readWriteLock("k"), (both) => both.write)],
    ["adopt", "lock", (dlock) =>
      Effect.flatMap(
        Effect.scoped(Effect.flatMap(dlock.once("k"), (lock) => lock.handOver)),
        (ticket) => dlock.adopt(ticket)
      )]
  ])("G115, R83: A loss after `%s` stops the caller", async (_, kind, take) => {
    const { a, b, events, play, start, work } = await makeStage()
    await start(Effect.andThen(timeout(take(a)), work("holder")))
    await play(b.forceRelease("k", kind), 100)
    assert.deepStrictEqual(events, stopped)
  })

  it("G115, G48: `askRelease` stops the caller, and then the key passes on", async () => {
    const { b, events, play, queueNext, start, timed, work } = await makeCast()
    await start(Effect.andThen(timed, work("holder")))
    await queueNext()
    await play(b.askRelease("k"), 200)
    assert.strictEqual(events[0], "holder stops")
    assert.sameMembers(events.slice(1), ["next starts", "scope fails with Revoked"])
  })

  it("R85: `maxHold` stops the caller, and then the key passes on", async () => {
    const { a, events, queueNext, start, work, world } = await makeStage()
    await start(Effect.andThen(timeout(a.lock("k", { maxHold: 500 })), work("holder")))
    await queueNext()
    await world.elapse(500)
    assert.strictEqual(events[0], "holder stops")
    assert.sameMembers(events.slice(1), ["next starts", "scope fails with MaxHold"])
  })

  it("R80, R83: A closing layer stops the caller, and releases the key after it", async () => {
    const { closeLayer, events, noteEnd, play, queueNext, start, timed, work } = await makeCast()
    await start(Effect.andThen(timed, work("holder")))
    await queueNext()
    await play(noteEnd("closing", closeLayer), 200)
    assert.strictEqual(events[0], "holder stops")
    assert.sameMembers(events.slice(1), ["scope fails with Expired", "next starts", "closing succeeds"])
  })

  it("R83: A scope that another fiber closes stops the caller before the release", async () => {
    const { events, queueNext, start, timed, work, world } = await makeCast()
    await start(Effect.andThen(Effect.forkDetach(Effect.andThen(timed, work("holder"))), Effect.sleep(200)))
    await queueNext()
    await world.elapse(500)
    assert.strictEqual(events[0], "holder stops")
    assert.sameMembers(events.slice(1), ["next starts", "scope succeeds"])
  })
})

describe("the work after a lock under a timeout", () => {
  it.each<[string, Program]>([
    ["work in an inner scope, after a traced function has locked", ({ timed, work }) =>
      Effect.andThen(
        Effect.fn("take")(function*() {
          yield* timed
        })(),
        Effect.scoped(work("holder"))
      )],
    [
      "a child of the caller",
      ({ timed, work }) => Effect.all([timed, Effect.forkChild(work("holder")), Effect.never])
    ],
    [
      "a concurrent worker",
      ({ timed, work }) => Effect.all([Effect.andThen(timed, work("holder")), Effect.sleep(10)], { concurrency: 2 })
    ],
    [
      "work that shares another timeout with its lock",
      ({ timed, work }) => timeout(Effect.andThen(timed, work("holder")))
    ],
    [
      "work after the first of two locks under one timeout",
      ({ a, work }) => Effect.andThen(timeout(Effect.andThen(a.lock("k"), a.lock("j"))), work("holder"))
    ],
    [
      "work after two locks under a timeout each",
      ({ a, timed, work }) => Effect.all([timed, timeout(a.lock("j")), work("holder")])
    ],
    // Nothing tells this dispatcher from a holder. Its worker has to use `guard`.
    [
      "a dispatcher whose worker does not use `guard`",
      ({ timed, work }) =>
        Effect.flatMap(
          timed,
          (lock) =>
            Effect.andThen(
              Effect.forkScoped(Effect.ensuring(Effect.never, Effect.ignore(lock.release))),
              work("holder")
            )
        )
    ]
  ])("G115, R83: A loss stops %s, and the scope fails", async (_, program) => {
    const cast = await makeCast()
    await cast.start(program(cast))
    await cast.play(cast.b.forceRelease("k"), 100)
    assert.deepStrictEqual(cast.events, stopped)
  })

  it("G115, R83: It does not begin if the lock was lost before the result arrived", async () => {
    const { b, events, note, play, start, timed } = await makeCast()
    const slow = Effect.uninterruptible(Effect.andThen(timed, Effect.sleep(300)))
    await start(Effect.andThen(timeout(slow), note("works")))
    await play(b.forceRelease("k"), 500)
    assert.deepStrictEqual(events, ["scope fails with Revoked"])
  })

  it("R83: A retry around the scope acquires again", async () => {
    const { b, events, note, play, timed, work } = await makeCast()
    await play(Effect.retry(Effect.scoped(Effect.all([timed, note("starts"), work("holder")])), { times: 1 }), 100)
    await play(b.forceRelease("k"), 100)
    assert.deepStrictEqual(events, ["starts", "holder stops", "starts"])
  })

  it("R83: An interruption during the clean-up after a loss ends the fiber for good", async () => {
    const { b, events, note, noteEnd, play, timed, work, world } = await makeCast()
    const held = Effect.scoped(Effect.andThen(timed, work("holder", 600)))
    const fiber = world.fork(Effect.andThen(Effect.exit(held), Effect.delay(note("goes on"), 10)))
    await world.elapse(100)
    await play(b.forceRelease("k"), 300)
    await play(noteEnd("interruption", Fiber.interrupt(fiber)), 400)
    assert.deepStrictEqual(events, ["holder stops", "interruption succeeds"])
  })
})
