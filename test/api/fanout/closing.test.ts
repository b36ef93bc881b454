/** G31, R78 (closing): the shutdown of a process never becomes the result of a job that it runs. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import type { Dlock } from "../../../src/index.js"
import { test } from "../../support/virtualProcesses.js"

type Start = Parameters<Parameters<typeof test>[1]>[0]
type Call = Effect.Effect<unknown, unknown, Scope.Scope>

const slow = Effect.sleep("1 minute")
const keep = "1 hour"

const pushed = (dlock: Dlock.Service): Call =>
  Effect.gen(function*() {
    const result = yield* Deferred.make<Exit.Exit<unknown, unknown>>()
    yield* Effect.ignore(dlock.push("inner", (exit) => Effect.asVoid(Deferred.succeed(result, exit))))
    return yield* Effect.flatten(Deferred.await(result))
  })

/** The calls in which a job can wait, each with what another process does to keep it waiting. */
const calls: Readonly<Record<string, readonly [(dlock: Dlock.Service) => Call, ((other: Dlock.Service) => Call)?]>> = {
  "a `fanout` that it leads": [(dlock) => dlock.fanout("inner", slow)],
  "a cached `fanout`": [(dlock) => dlock.fanout("inner", slow, { keep, stale: keep, linger: keep })],
  "a `fanout` that it follows": [(dlock) => dlock.fanout("inner", slow), (other) => other.fanout("inner", slow)],
  "an uninterruptible `fanout`": [(dlock) => Effect.uninterruptible(dlock.fanout("inner", slow, { keep }))],
  "a `fanout` in a `fanout`": [(dlock) => dlock.fanout("middle", Effect.ignore(dlock.fanout("inner", slow)), { keep })],
  "a private run": [
    (dlock) => dlock.fanout("inner", slow, { localErrors: true }),
    (other) => other.fanout("inner", Effect.delay(Effect.fail(new Error()), 500), { localErrors: true })
  ],
  "a `push`": [pushed, (other) => other.fanout("inner", slow)],
  "a lock that it holds": [(dlock) => dlock.withLock(slow, "inner")],
  "the queue of a lock": [(dlock) => dlock.lock("inner"), (other) => other.withLock(slow, "inner")],
  "several locks": [(dlock) => dlock.withMulti(slow, ["free", "inner"]), (other) => other.withLock(slow, "inner")],
  "a semaphore": [
    (dlock) => Effect.flatMap(dlock.semaphore("inner", { permits: 1 }), (one) => one.withPermits(1)(slow))
  ],
  "a `singleton`": [(dlock) => dlock.singleton("inner", slow)]
}

type Page = Effect.Effect<string, never, Scope.Scope>

/** Why a process runs the job of a page. Each returns while that job is still running. */
const reasons: Readonly<Record<string, (dlock: Dlock.Service, id: string, page: Page) => Call>> = {
  "a caller": (dlock, id, page) => Effect.forkScoped(dlock.fanout(id, page, { keep })),
  "`linger`": (dlock, id, page) => Effect.timeoutOption(dlock.fanout(id, page, { keep, linger: keep }), 1),
  "a refresh": (dlock, id, page) =>
    dlock.fanout(id, Effect.succeed("whole"), { keep: 10, stale: keep }).pipe(
      Effect.andThen(Effect.sleep(20)),
      Effect.andThen(dlock.fanout(id, page, { keep: 10, stale: keep }))
    ),
  "a `push`": (dlock, id, page) =>
    Effect.flatMap(
      dlock.push<string, never, never>(id, () => Effect.void, { keep }),
      ({ complete }) => Effect.forkScoped(Effect.flatMap(Effect.exit(page), complete))
    )
}

describe.each(Object.keys(reasons))("a job that runs for %s", (reason) => {
  for (const [name, [call, block]] of Object.entries(calls)) {
    test(`G31, R78: It shares nothing if its layer closes during ${name}`, (start) =>
      Effect.gen(function*() {
        const layer = yield* Scope.make()
        const [{ dlock }, { dlock: other }] = [yield* Scope.provide(start(), layer), yield* start()]
        if (block !== undefined) yield* Effect.forkScoped(block(other))
        yield* Effect.sleep(10)
        const page = Effect.matchCause(call(dlock), { onFailure: () => "degraded", onSuccess: () => "degraded" })
        // The inner flight is newer than the first page's, and older than the second's.
        const ids = ["first", "second"]
        for (const id of ids) yield* Effect.andThen(reasons[reason]!(dlock, id, page), Effect.sleep(10))
        const follow = (id: string) => other.fanout(id, Effect.succeed("whole"), { keep, accept: () => false })
        const followers = yield* Effect.forkScoped(Effect.forEach(ids, follow, { concurrency: 2 }))
        yield* Effect.sleep(1_000)
        for (const id of ids) assert.strictEqual((yield* other.inspect(id, "flight")).followers, 1)

        yield* Scope.close(layer, Exit.void)
        assert.deepStrictEqual(yield* Fiber.join(followers), ["whole", "whole"])
        for (const id of ids) assert.strictEqual(yield* other.fanout(id, Effect.die("cached"), { keep }), "whole")
      }))
  }
})

describe("a job with `keep` that is uninterruptible when its layer closes", () => {
  type Job = Effect.Effect<string, unknown, Scope.Scope>
  const charge = Effect.uninterruptible(Effect.as(Effect.sleep(900), "charged"))
  const orElse = (step: Call) => Effect.matchCause(step, { onFailure: () => "degraded", onSuccess: () => "degraded" })
  const failing = Effect.uninterruptible(Effect.delay(Effect.fail("the pool has closed"), 900))

  /** Closes the layer during the job, and returns what a follower and the next caller get. */
  const afterClosing = (start: Start, jobOf: (dlock: Dlock.Service) => Job, leaves = false) =>
    Effect.gen(function*() {
      const layer = yield* Scope.make()
      const [{ dlock }, { dlock: other }] = [yield* Scope.provide(start(), layer), yield* start()]
      const call = dlock.fanout("id", jobOf(dlock), { keep: () => keep })
      yield* Effect.forkScoped(leaves ? Effect.timeout(call, 50) : call)
      yield* Effect.sleep(200)
      const again = other.fanout("id", Effect.succeed("ran again"), { keep })
      const follower = yield* Effect.forkScoped(again)
      yield* Effect.sleep(100)
      yield* Scope.close(layer, Exit.void)
      return [yield* Fiber.join(follower), yield* again]
    })

  const kept: Readonly<Record<string, (dlock: Dlock.Service) => Job>> = {
    "alone": () => charge,
    "in a span, with a `map`": () => Effect.withSpan(Effect.map(charge, String), "pay"),
    "as the last step of a generator": () =>
      Effect.gen(function*() {
        const currency = yield* Effect.sync(() => "")
        return currency + (yield* charge)
      }),
    "in a scope with a slow finalizer": () =>
      Effect.scoped(Effect.andThen(Effect.addFinalizer(() => Effect.sleep(100)), charge)),
    "under a lock": (dlock) => Effect.uninterruptible(dlock.withLock(charge, "lock")),
    "after another `fanout`": (dlock) => Effect.andThen(dlock.fanout("token", Effect.succeed(1)), charge),
    "with a last step whose failure it ignores": () =>
      Effect.map(Effect.uninterruptible(Effect.ignore(failing)), () => "charged")
  }
  for (const [name, jobOf] of Object.entries(kept)) {
    for (const leaves of [false, true]) {
      test(`G31, R35: Its success is cached: ${name}${leaves ? ", after its caller has left" : ""}`, (start) =>
        Effect.map(afterClosing(start, jobOf, leaves), (got) => assert.deepStrictEqual(got, ["charged", "charged"])))
    }
  }

  const late = (call: Call) => Effect.uninterruptible(Effect.delay(orElse(call), 500))
  const dropped: Readonly<Record<string, (dlock: Dlock.Service) => Job>> = {
    "its failure": () => failing,
    "a fallback for its failure": () => orElse(failing),
    "a fallback for a resource": () => orElse(Effect.scoped(Effect.acquireRelease(failing, () => Effect.void))),
    "a fallback for an inner `fanout`": (dlock) => Effect.uninterruptible(orElse(dlock.fanout("inner", slow))),
    "a fallback for a later `fanout`": (dlock) => late(dlock.fanout("inner", slow, { keep })),
    "a fallback for a later `push`": (dlock) => late(pushed(dlock))
  }
  for (const [name, jobOf] of Object.entries(dropped)) {
    test(`G31, R78: Nobody gets ${name}`, (start) =>
      Effect.map(afterClosing(start, jobOf), (got) => assert.deepStrictEqual(got, ["ran again", "ran again"])))
  }

  const nextSteps: Readonly<Record<string, (begin: () => string) => Job>> = {
    "a second region": (begin) => Effect.andThen(charge, Effect.uninterruptible(Effect.sync(begin))),
    "a synchronous step": (begin) => Effect.andThen(charge, Effect.sync(begin)),
    // Effect 3 tells the steps of a `map` by their source.
    "a step that a minifier has made look like a `map`": (begin) => {
      const map: object = Effect.map(Effect.sync(() => 0), String)
      const stepOf = Reflect.get(map, "effect_instruction_i1") as (() => { effect_instruction_i0: unknown }) | undefined
      const toString = () => String(stepOf?.().effect_instruction_i0)
      return Effect.flatMap(charge, () => Effect.sync(Object.assign(() => begin(), { toString })))
    },
    "a promise": (begin) => Effect.andThen(Effect.withSpan(charge, "pay"), Effect.promise(async () => begin())),
    "an interruptible part of the region": (begin) =>
      Effect.uninterruptibleMask((restore) => Effect.andThen(charge, restore(Effect.sync(begin))))
  }
  for (const [name, jobOf] of Object.entries(nextSteps)) {
    test(`G31, R78: It does not begin ${name}`, (start) =>
      Effect.gen(function*() {
        let steps = 0
        const got = yield* afterClosing(start, () => jobOf(() => `step ${++steps}`))
        assert.deepStrictEqual([steps, ...got], [0, "ran again", "ran again"])
      }))
  }
})

test("R78: A closing layer stops a job before its inner call fails, so the job begins no fallback", (start) =>
  Effect.gen(function*() {
    const layer = yield* Scope.make()
    const { dlock } = yield* Scope.provide(start(), layer)
    let fallbacks = 0
    const inner = dlock.fanout("inner", slow)
    // The older flight closes first.
    yield* Effect.forkScoped(inner)
    yield* Effect.sleep(10)
    yield* Effect.forkScoped(dlock.fanout("outer", Effect.catch(inner, () => Effect.sync(() => void fallbacks++))))
    yield* Effect.sleep(10)
    yield* Scope.close(layer, Exit.void)
    assert.strictEqual(fallbacks, 0)
  }))
