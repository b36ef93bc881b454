import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { readFileSync } from "node:fs"
import { Dlock } from "../../../src/index.js"
import { memory, untilFollowers } from "../../support/processes.js"
import { runForkedFibers } from "../../support/until.js"

/** What an effect changes, by series. */
const changes = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.gen(function*() {
    const before = yield* TestEdition.metrics
    yield* effect
    const after = yield* TestEdition.metrics
    return Object.fromEntries(
      Array.from(after, ([name, value]) => [name, value - (before.get(name) ?? 0)] as const)
        // The subscription can take some time.
        .filter(([name, change]) => change !== 0 && name.startsWith("dlock_") && name !== "dlock_subscribed")
    )
  })

describe("metrics", () => {
  it.effect("All metrics exist from the start, and are those of the documents", () =>
    Effect.gen(function*() {
      const names = new Set(Array.from((yield* TestEdition.metrics).keys(), (name) => name.split(" ")[0]))
      const documents = readFileSync("docs/monitoring.md", "utf8")
      const documented = new Set(
        Array.from(documents.matchAll(/^\| (`dlock_.*?) \|/gm), ([, names = ""]) => names.match(/dlock_\w+/g) ?? [])
          .flat()
      )
      for (
        const later of ["dlock_command_seconds", "dlock_cron_failing", "dlock_singleton_success_timestamp_seconds"]
      ) {
        documented.delete(later)
      }
      assert.deepStrictEqual(
        Array.from(names).filter((name) => name?.startsWith("dlock_")).sort(),
        [...documented].sort()
      )
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("Metrics count locks that are held, refused, waited for and released", () =>
    Effect.gen(function*() {
      const inside = yield* Deferred.make<void>()
      const done = yield* Deferred.make<void>()
      const changed = yield* changes(Effect.gen(function*() {
        const holder = yield* Effect.forkChild(
          Dlock.withLock(Effect.andThen(Deferred.succeed(inside, undefined), Deferred.await(done)), "k")
        )
        yield* Deferred.await(inside)
        yield* Effect.exit(Effect.scoped(Dlock.once("k")))
        const waiter = yield* Effect.forkChild(Dlock.withLock(Effect.void, "k"))
        yield* Effect.repeat(Dlock.inspect("k"), { until: ({ waiting }) => waiting === 1 })
        const now = yield* TestEdition.metrics
        assert.deepStrictEqual([now.get("dlock_held"), now.get("dlock_waiting")], [1, 1])
        yield* Deferred.succeed(done, undefined)
        yield* Fiber.join(holder)
        yield* Fiber.join(waiter)
      }))
      assert.deepStrictEqual(changed, {
        "dlock_acquire_total lock Acquired": 2,
        "dlock_acquire_total lock Held": 1,
        "dlock_wait_seconds": 2,
        "dlock_hold_seconds": 2
      })
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("Metrics count a singleton like other locks, and show when its effect last succeeded", () =>
    Effect.gen(function*() {
      const gate = yield* Deferred.make<void>()
      const changed = yield* changes(Effect.gen(function*() {
        yield* TestClock.setTime(90_000)
        const leader = yield* Effect.forkChild(Dlock.singleton("nightly", Deferred.await(gate)))
        yield* Effect.repeat(Dlock.inspect("nightly"), { until: ({ used }) => used === 1 })
        yield* Effect.flip(Dlock.singleton("nightly", Effect.void, { wait: 0 }))
        yield* Deferred.succeed(gate, undefined)
        yield* Fiber.join(leader)
        yield* Effect.flip(Dlock.singleton("weekly", Effect.fail("no disk")))
      }))
      assert.deepStrictEqual(changed, {
        "dlock_acquire_total lock Acquired": 2,
        "dlock_acquire_total lock Held": 1,
        "dlock_wait_seconds": 2,
        "dlock_hold_seconds": 2,
        "dlock_leader_failures_total": 1,
        "dlock_singleton_success_timestamp_seconds nightly": 90
      })
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("Metrics count shared jobs, and the callers that waited for them", () =>
    Effect.gen(function*() {
      const gate = yield* Deferred.make<number>()
      const job = Deferred.await(gate)
      const changed = yield* changes(
        Effect.all([Dlock.fanout("f", job), Dlock.fanout("f", job), Deferred.succeed(gate, 1)], {
          concurrency: "unbounded"
        })
      )
      assert.deepStrictEqual(changed, {
        "dlock_fanout_total leader Success": 1,
        "dlock_fanout_callers": 1,
        "dlock_fanout_calls_total ran": 1,
        "dlock_fanout_calls_total shared": 1
      })
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("A hit without `stale` also counts as an outcome that the process has followed", () =>
    Effect.gen(function*() {
      const ask = Dlock.fanout("f", Effect.void, { keep: "1 minute" })
      yield* ask
      assert.deepStrictEqual(yield* changes(ask), {
        "dlock_fanout_total follower Success": 1,
        "dlock_fanout_callers": 1,
        "dlock_fanout_calls_total cached": 1
      })
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("Metrics count cached and stale answers, and failed refreshes", () =>
    Effect.gen(function*() {
      const ask = (job: Effect.Effect<number, string>) => Dlock.fanout("f", job, { keep: "1 minute", stale: "1 hour" })
      yield* ask(Effect.succeed(1))
      assert.deepStrictEqual(yield* changes(ask(Effect.succeed(2))), { "dlock_fanout_calls_total cached": 1 })
      yield* TestClock.adjust("2 minutes")
      assert.deepInclude(
        yield* changes(Effect.andThen(TestEdition.silent(ask(Effect.fail("down"))), runForkedFibers)),
        {
          "dlock_fanout_calls_total stale": 1,
          "dlock_fanout_refresh_failures_total": 1
        }
      )
    }).pipe(Effect.provide(Dlock.layerMemory)))
})

describe("spans", () => {
  it.effect("A span tells waiting from holding, and a lock that is held by another caller is not an error", () =>
    Effect.gen(function*() {
      const ended: Array<string> = []
      yield* Effect.scoped(Effect.gen(function*() {
        yield* Dlock.withLock(Effect.void, "k")
        yield* Dlock.once("k")
        const refused = yield* Effect.exit(Dlock.once("k"))
        assert.isTrue(Exit.isFailure(refused))
      })).pipe(
        TestEdition.traced(({ exit, name }) => void ended.push(Exit.isSuccess(exit) ? name : `${name} failed`))
      )
      assert.deepStrictEqual(ended, [
        ...["Dlock.wait", "Dlock.hold", "Dlock.withLock"],
        ...["Dlock.wait", "Dlock.once"],
        ...["Dlock.wait", "Dlock.once"]
      ])
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("A lock is released if the tracer throws after its grant", () =>
    Effect.gen(function*() {
      const broken = TestEdition.traced(({ name }) => assert.notStrictEqual(name, "Dlock.wait"))
      assert.isTrue(Exit.isFailure(yield* Effect.exit(broken(Dlock.withLock(Effect.void, "k")))))
      yield* Dlock.withLock(Effect.void, "k", { wait: 0 })
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("A span shows how long a call waited, its fencing token, and how it ended", () =>
    Effect.gen(function*() {
      const ended: Array<readonly [string, unknown]> = []
      const tries = Effect.andThen(
        Effect.scoped(Effect.exit(Dlock.once("k"))),
        Dlock.withLockIfAvailable(Effect.void, "k")
      )
      yield* Dlock.withLock(tries, "k").pipe(
        TestEdition.traced(({ attributes, name }) => {
          ended.push([name, attributes.get("dlock.outcome")])
          if (name !== "Dlock.wait" || attributes.get("dlock.outcome") === "Held") return
          assert.isAtLeast(Number(attributes.get("dlock.waited")), 0)
          assert.isAbove(Number(attributes.get("dlock.fencing_token")), 0)
        })
      )
      assert.deepStrictEqual(ended, [
        ["Dlock.wait", "Success"],
        ...[["Dlock.wait", "Held"], ["Dlock.once", "Held"]] as const,
        ...[["Dlock.wait", "Held"], ["Dlock.withLockIfAvailable", "Success"]] as const,
        ...[["Dlock.hold", "Success"], ["Dlock.withLock", "Success"]] as const
      ])
    }).pipe(Effect.provide(Dlock.layerMemory)))

  it.effect("Spans of callers link to the span of the job that ran, in any process", () =>
    Effect.gen(function*() {
      const server = yield* memory.makeServer
      const [a, b] = [yield* server, yield* server]
      const gate = yield* Deferred.make<string>()
      const started = yield* Deferred.make<void>()
      const job = Effect.andThen(Deferred.succeed(started, undefined), Deferred.await(gate))
      const callers = new Map<unknown, Array<{ readonly spanId: string; readonly links: ReadonlyArray<string> }>>()
      yield* Effect.gen(function*() {
        const first = yield* Effect.forkChild(a.dlock.fanout("f", job))
        yield* Deferred.await(started)
        const others = [
          yield* Effect.forkChild(a.dlock.fanout("f", job)),
          yield* Effect.forkChild(b.dlock.fanout("f", job))
        ]
        yield* untilFollowers(a.dlock, "f", 1)
        yield* Deferred.succeed(gate, "a ] in it")
        for (const fiber of [first, ...others]) assert.strictEqual(yield* Fiber.join(fiber), "a ] in it")
      }).pipe(TestEdition.traced(({ attributes, links, name, spanId }) => {
        const role = attributes.get("dlock.role")
        if (name === "Dlock.fanout") callers.set(role, [...callers.get(role) ?? [], { spanId, links }])
      }))
      const leaders = callers.get("leader")?.map(({ spanId }) => spanId) ?? []
      assert.lengthOf(leaders, 1)
      assert.deepStrictEqual(callers.get("follower")?.map(({ links }) => links), [leaders, leaders])
    }))
})
