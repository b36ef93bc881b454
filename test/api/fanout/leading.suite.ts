/** Leaders and followers that join, leave, are interrupted and die. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import type { Process, World } from "../../support/processes.js"
import { newKey, untilFollowers, withShortTtl } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"
import { makeJob } from "./sharing.suite.js"

export const leading = (world: World) => {
  const { test } = world
  const two = Effect.gen(function*() {
    const start = yield* world.makeServer
    return [yield* start, yield* start] as const
  })
  const ask = <A, E>(process: Process, id: string, effect: Effect.Effect<A, E>, options?: any) =>
    Effect.forkChild(process.dlock.fanout(id, effect, options))

  describe(`leaders and followers on ${world.name}`, () => {
    test("G30: A job is interrupted when the last caller in any process has left, and the next call starts another", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const job = makeJob<number>()
        const callers = [yield* ask(a, id, job.effect), yield* ask(a, id, job.effect)]
        yield* job.started
        for (const caller of callers) yield* Fiber.interrupt(caller)
        yield* until(() => job.interrupted() === 1)
        assert.strictEqual(yield* b.dlock.fanout(id, Effect.succeed(2)), 2)
        assert.strictEqual(job.runs(), 1)
      }))

    test("A leader without callers continues while another process follows", () =>
      Effect.gen(function*() {
        const [a, b] = yield* withShortTtl(two)
        const id = yield* newKey
        const job = makeJob<number>()
        const leader = yield* ask(a, id, job.effect)
        yield* job.started
        const follower = yield* ask(b, id, job.effect)
        yield* untilFollowers(a.dlock, id, 1)
        yield* Fiber.interrupt(leader)
        yield* world.elapse(2)
        assert.strictEqual(job.interrupted(), 0)
        yield* Deferred.succeed(job.outcome, 1)
        assert.strictEqual(yield* Fiber.join(follower), 1)
        assert.strictEqual(job.runs(), 1)
      }))

    test("G30: A leader without callers stops within a third of its ttl when the last follower has left", () =>
      Effect.gen(function*() {
        const start = yield* world.makeServer
        const [a, b] = [yield* withShortTtl(start), yield* start]
        const id = yield* newKey
        const job = makeJob<number>()
        const leader = yield* ask(a, id, job.effect)
        yield* job.started
        const follower = yield* ask(b, id, job.effect)
        yield* untilFollowers(a.dlock, id, 1)
        yield* Fiber.interrupt(leader)
        // The lease is being renewed, so its expiry is not what stops the job.
        yield* world.elapse(1.1)
        assert.strictEqual(job.interrupted(), 0)
        yield* Fiber.interrupt(follower)
        yield* world.elapse(0.5)
        yield* until(() => job.interrupted() === 1)
        assert.strictEqual(job.interrupted(), 1)
      }))

    test("G28: Callers that time out one after the other do not stop a job that others still wait for", () =>
      Effect.gen(function*() {
        const [a, b] = yield* withShortTtl(two)
        const id = yield* newKey
        const job = makeJob<number>()
        const starter = yield* ask(a, id, job.effect)
        yield* job.started
        const patient = yield* ask(b, id, job.effect)
        yield* untilFollowers(a.dlock, id, 1)
        // The timeout begins only now, so that it cannot end the job before the follower has joined.
        const impatient = yield* Effect.forkChild(
          a.dlock.fanout(id, job.effect).pipe(Effect.timeout(world.ttlMillis / 2), Effect.option)
        )
        yield* runForkedFibers
        yield* Fiber.interrupt(starter)
        yield* world.elapse(1)
        assert.strictEqual((yield* Fiber.join(impatient))._tag, "None")
        yield* Deferred.succeed(job.outcome, 5)
        assert.strictEqual(yield* Fiber.join(patient), 5)
        assert.strictEqual(job.runs(), 1)
      }))

    test("G18, R31: A stopped job has ended before the next one of its id starts in any process", () =>
      Effect.gen(function*() {
        const [a, b] = yield* withShortTtl(two)
        const id = yield* newKey
        const cleaned = yield* Deferred.make<void>()
        const stopping = yield* Deferred.make<void>()
        const running = { now: 0, most: 0 }
        const started = yield* Deferred.make<void>()
        const count = (by: number) =>
          Effect.sync(() => {
            running.now += by
            running.most = Math.max(running.most, running.now)
          })
        const slow = Effect.acquireUseRelease(
          count(1),
          () => Effect.andThen(Deferred.succeed(started, undefined), Effect.never),
          () => Effect.all([Deferred.succeed(stopping, undefined), Deferred.await(cleaned), count(-1)])
        )
        const first = yield* ask(a, id, slow)
        yield* Deferred.await(started)
        yield* Fiber.interrupt(first)
        yield* Deferred.await(stopping)
        const quick = Effect.acquireUseRelease(count(1), () => Effect.succeed("quick"), () => count(-1))
        const here = yield* ask(a, id, quick)
        const elsewhere = yield* ask(b, id, quick)
        // Its lease is renewed meanwhile, so no process takes over while its finalizers run.
        yield* world.elapse(2)
        assert.strictEqual((yield* TestEdition.poll(here))._tag, "None")
        assert.strictEqual((yield* TestEdition.poll(elsewhere))._tag, "None")
        yield* Deferred.succeed(cleaned, undefined)
        assert.strictEqual(yield* Fiber.join(here), "quick")
        assert.strictEqual(yield* Fiber.join(elsewhere), "quick")
        assert.strictEqual(running.most, 1)
      }))

    test("G27: A follower runs its own job within a ttl after the leader crashed, and the others follow it", () =>
      Effect.gen(function*() {
        const start = yield* world.makeServer
        const [a, b, c] = yield* withShortTtl(Effect.all([start, start, start]))
        const id = yield* newKey
        const lost = makeJob<string>()
        const next = makeJob<string>()
        yield* ask(a, id, lost.effect)
        yield* lost.started
        const followers = [yield* ask(b, id, next.effect), yield* ask(c, id, next.effect)]
        yield* untilFollowers(a.dlock, id, 2)
        yield* a.crash
        yield* world.elapse(1.3)
        yield* next.started
        yield* untilFollowers(b.dlock, id, 1)
        yield* Deferred.succeed(next.outcome, "after")
        assert.deepStrictEqual(yield* Effect.forEach(followers, Fiber.join), ["after", "after"])
        assert.strictEqual(next.runs(), 1)
      }))

    test("G31: A follower takes over at once when the leader's service closes, after the leader's job has ended", () =>
      Effect.gen(function*() {
        const start = yield* world.makeServer
        const scope = yield* Scope.make()
        const a = yield* Scope.provide(start, scope)
        const b = yield* start
        const id = yield* newKey
        const first = makeJob<string>()
        const next = makeJob<string>()
        const leader = yield* ask(a, id, first.effect)
        yield* first.started
        const follower = yield* ask(b, id, next.effect)
        yield* untilFollowers(a.dlock, id, 1)
        yield* Scope.close(scope, Exit.void)
        assert.strictEqual(first.interrupted(), 1)
        const error = yield* Effect.flip(Fiber.join(leader))
        assert.strictEqual(error._tag, "BackendError")
        // No time passes.
        yield* next.started
        yield* Deferred.succeed(next.outcome, "after")
        assert.strictEqual(yield* Fiber.join(follower), "after")
      }))

    test("G28: A follower that leaves, and one whose service closes, do not affect the others", () =>
      Effect.gen(function*() {
        const start = yield* world.makeServer
        const [a, b] = yield* Effect.all([start, start])
        const scope = yield* Scope.make()
        const c = yield* Scope.provide(start, scope)
        const id = yield* newKey
        const job = makeJob<number>()
        const leader = yield* ask(a, id, job.effect)
        yield* job.started
        const leaving = yield* ask(b, id, job.effect)
        const closed = yield* ask(c, id, job.effect)
        yield* untilFollowers(a.dlock, id, 2)
        yield* Fiber.interrupt(leaving)
        yield* Scope.close(scope, Exit.void)
        assert.strictEqual((yield* Effect.flip(Fiber.join(closed)))._tag, "BackendError")
        yield* untilFollowers(a.dlock, id, 0)
        yield* Deferred.succeed(job.outcome, 1)
        assert.strictEqual(yield* Fiber.join(leader), 1)
        assert.strictEqual(job.runs(), 1)
      }))

    test("G44: Callers wait for a job that never ends until their own timeouts", () =>
      Effect.gen(function*() {
        const [a, b] = yield* withShortTtl(two)
        const id = yield* newKey
        const job = makeJob<number>()
        const timedOut = (process: Process, ttls: number) =>
          Effect.forkChild(process.dlock.fanout(id, job.effect).pipe(Effect.timeoutOption(world.ttlMillis * ttls)))
        const starter = yield* ask(a, id, job.effect)
        yield* job.started
        const follower = yield* timedOut(b, 0.5)
        // On a busy machine, the follower can time out before it is seen.
        yield* Effect.raceFirst(untilFollowers(a.dlock, id, 1), Fiber.await(follower))
        yield* world.elapse(1)
        assert.strictEqual((yield* Fiber.join(follower))._tag, "None")
        assert.strictEqual((yield* TestEdition.poll(starter))._tag, "None")
        const last = yield* timedOut(a, 2)
        yield* runForkedFibers
        yield* Fiber.interrupt(starter)
        yield* world.elapse(2.5)
        assert.strictEqual((yield* Fiber.join(last))._tag, "None")
        yield* until(() => job.interrupted() === 1)
        assert.strictEqual(job.runs(), 1)
      }))

    test("A caller that is interrupted already can still call from a finalizer", () =>
      Effect.gen(function*() {
        const [a] = yield* two
        const id = yield* newKey
        const result = yield* Deferred.make<number>()
        const fiber = yield* Effect.forkChild(
          Effect.ensuring(
            Effect.never,
            Effect.flatMap(Effect.exit(a.dlock.fanout(id, Effect.succeed(1))), (exit) =>
              Deferred.done(result, exit as never))
          )
        )
        yield* runForkedFibers
        yield* Fiber.interrupt(fiber)
        assert.strictEqual(yield* Deferred.await(result), 1)
      }))

    test("G32: A job whose lease is lost is interrupted, and its callers follow the next leader", () =>
      Effect.gen(function*() {
        const [a, b] = yield* withShortTtl(two)
        const id = yield* newKey
        const lost = makeJob<string>()
        const next = makeJob<string>()
        const first = yield* ask(a, id, lost.effect)
        yield* lost.started
        const second = yield* ask(b, id, next.effect)
        yield* untilFollowers(a.dlock, id, 1)
        yield* a.crash
        yield* world.elapse(1.3)
        yield* until(() => lost.interrupted() === 1)
        yield* next.started
        yield* Deferred.succeed(next.outcome, "after")
        assert.strictEqual(yield* Fiber.join(second), "after")
        // The first leader's process cannot reach the store any more, so its caller gets a BackendError.
        yield* world.elapse(0.1)
        assert.strictEqual((yield* Effect.flip(Fiber.join(first)))._tag, "BackendError")
      }))
  })

  describe(`\`push\` on ${world.name}`, () => {
    type Exits = Array<Exit.Exit<number, string | Dlock.BackendError | Dlock.FanoutError>>
    const into = (exits: Exits) => (exit: Exits[number]) => Effect.sync(() => void exits.push(exit))

    test("The first caller of `push` completes it, all others learn `Held`, and every callback runs once with the outcome", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const exits: Exits = []
        const { complete } = yield* a.dlock.push(id, into(exits))
        for (const process of [a, b, b]) {
          const error = yield* Effect.flip(Effect.scoped(process.dlock.push(id, into(exits))))
          assert(error instanceof Dlock.LockAcquisitionError)
          assert.strictEqual(error.reason, "Held")
        }
        assert.deepStrictEqual(exits, [])
        yield* complete(Exit.succeed(1))
        yield* complete(Exit.succeed(2))
        yield* until(() => exits.length === 4)
        // The id is free again, and a second outcome would have arrived before this answer.
        yield* Effect.scoped(b.dlock.push(id, () => Effect.void))
        assert.deepStrictEqual(exits, Array.from({ length: 4 }, () => Exit.succeed(1)))
      }))

    test("The first caller of `push` completes each of 30 rounds, and every callback gets the outcome of its round", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        for (let round = 0; round < 30; round++) {
          const exits: Exits = []
          const [leader, ...others] = round % 2 === 0 ? [a, b, b, a] : [b, a, b, a]
          const { complete } = yield* leader!.dlock.push(id, into(exits))
          for (const process of others) yield* Effect.flip(process.dlock.push(id, into(exits)))
          yield* complete(Exit.succeed(round))
          yield* runForkedFibers
          yield* until(() => exits.length === 4)
          assert.deepStrictEqual(exits, Array.from({ length: 4 }, () => Exit.succeed(round)))
        }
      }))

    test("A callback that was passed twice runs twice, and one that fails does not affect the others", () =>
      Effect.gen(function*() {
        const [a] = yield* two
        const id = yield* newKey
        const exits: Exits = []
        const { complete } = yield* a.dlock.push(id, into(exits))
        yield* Effect.flip(a.dlock.push(id, () => Effect.die("bad callback")))
        const twice = into(exits)
        yield* Effect.flip(a.dlock.push(id, twice))
        yield* Effect.flip(a.dlock.push(id, twice))
        yield* complete(Exit.fail("no"))
        yield* runForkedFibers
        yield* until(() => exits.length === 3)
        assert.deepStrictEqual(exits, Array.from({ length: 3 }, () => Exit.fail("no")))
      }))

    test("G45: Callbacks get FanoutError Abandoned when the first caller closes its scope without a result", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const exits: Exits = []
        const scope = yield* Scope.make()
        yield* Scope.provide(a.dlock.push(id, into(exits)), scope)
        yield* Effect.flip(Effect.scoped(b.dlock.push(id, into(exits))))
        yield* Scope.close(scope, Exit.void)
        yield* runForkedFibers
        yield* until(() => exits.length === 2)
        for (const exit of exits) {
          assert(Exit.isFailure(exit) && Cause.squash(exit.cause) instanceof Dlock.FanoutError)
          assert.strictEqual((Cause.squash(exit.cause) as Dlock.FanoutError).reason, "Abandoned")
        }
      }))

    test("G45: Callbacks get FanoutError Abandoned within a ttl after the first caller died", () =>
      Effect.gen(function*() {
        const [a, b] = yield* withShortTtl(two)
        const id = yield* newKey
        const exits: Exits = []
        yield* a.dlock.push(id, () => Effect.void)
        yield* Effect.flip(b.dlock.push(id, into(exits)))
        yield* a.crash
        yield* world.elapse(1.3)
        yield* until(() => exits.length === 1)
        const [exit] = exits
        assert(exit && Exit.isFailure(exit))
        assert.strictEqual((Cause.squash(exit.cause) as Dlock.FanoutError).reason, "Abandoned")
      }))

    test("Callers of `fanout` get the outcome of a `push`, and the other way round", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const exits: Exits = []
        const { complete } = yield* a.dlock.push(id, into(exits))
        const asking = yield* ask(b, id, Effect.succeed(2))
        yield* untilFollowers(a.dlock, id, 1)
        yield* complete(Exit.succeed(1))
        assert.strictEqual(yield* Fiber.join(asking), 1)
        yield* until(() => exits.length === 1)

        const job = makeJob<number>()
        const running = yield* ask(a, id, job.effect)
        yield* job.started
        yield* Effect.flip(b.dlock.push(id, into(exits)))
        yield* Deferred.succeed(job.outcome, 3)
        assert.strictEqual(yield* Fiber.join(running), 3)
        yield* until(() => exits.length === 2)
        assert.deepStrictEqual(exits[1], Exit.succeed(3))
      }))
  })
}
