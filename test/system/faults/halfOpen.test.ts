/** Half-open connections drop everything without an error. Every call settles, and the library recovers by itself. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import { monitorEventLoopDelay } from "node:perf_hooks"
import type { Dlock } from "../../../src/index.js"
import { timerLagMillis } from "../../../src/internal/timing/limits.js"
import {
  atMost,
  commandTimeout,
  nothingUnhandled,
  now,
  proxyTo,
  redis,
  serve,
  settles,
  slack,
  tagOf,
  test,
  timed,
  untilWaiting
} from "../../support/faults.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import type { HealOptions } from "../../support/proxy.js"

/** Longer than the longest pause between two attempts to reconnect, which is 1.25 seconds. */
const ttl = 1_500

/** A process with a proxy for each of its connections, and another that has none. */
const setup = (options: Dlock.Options = { ttl }) =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const { port, url } = yield* redis
    const commands = yield* proxyTo({ port })
    const messages = yield* proxyTo({ port })
    const { close, dlock } = yield* serve(commands.url, { ...options, messagesUrl: messages.url })
    const other = yield* serve(url, options)
    // Both connections are up, and messages have been seen to arrive.
    yield* handOver(other.dlock, dlock, "warm")
    return { commands, messages, dlock, other: other.dlock, close }
  })

/** Measures the time from a release until the waiter in the other process acquires the lock. */
const handOver = (from: Dlock.Service, to: Dlock.Service, key: string) =>
  Effect.scoped(Effect.gen(function*() {
    const scope = yield* Scope.make()
    yield* Scope.provide(from.once(key), scope)
    const waiter = yield* Effect.forkChild(to.lock(key))
    yield* untilWaiting(from, key, 1)
    const [, took] = yield* timed(Effect.andThen(Scope.close(scope, Exit.void), Fiber.join(waiter)))
    return took
  }))

const untilQuick = (from: Dlock.Service, to: Dlock.Service) =>
  Effect.map(
    timed(Effect.repeat(handOver(from, to, "k"), { until: (took) => took < 50, times: 20 })),
    ([last, took]) => {
      assert.isBelow(last, 50, "the quickest hand-over")
      return took
    }
  )

/** Makes every kind of call that needs Redis, each on a free key. */
const callsOn = (dlock: Dlock.Service, round: string) =>
  Effect.all([
    settles(`${round}: once`, commandTimeout + slack, Effect.scoped(dlock.once("once"))),
    settles(`${round}: lock`, commandTimeout + slack, Effect.scoped(dlock.lock("lock"))),
    settles(`${round}: lock, wait 100`, commandTimeout + slack, Effect.scoped(dlock.lock("wait", { wait: 100 }))),
    settles(`${round}: lock, wait 1000`, commandTimeout + slack, Effect.scoped(dlock.lock("wait 2", { wait: 1_000 }))),
    settles(`${round}: withLock`, commandTimeout + slack, dlock.withLock(Effect.void, "with")),
    settles(`${round}: inspect`, commandTimeout + slack, dlock.inspect("any")),
    settles(`${round}: forceRelease`, commandTimeout + slack, dlock.forceRelease("any"))
  ], { concurrency: "unbounded" })

const allFail = Array(7).fill("BackendError")

/** Starts the holders and waiters that are active when the silence begins. */
const begin = (dlock: Dlock.Service, blocker: Dlock.Service) =>
  Effect.gen(function*() {
    yield* blocker.once("queue", { ttl: "1 minute" })
    const scope = yield* Scope.make()
    const closing = yield* Scope.provide(dlock.once("scope"), scope)
    const extended = yield* mayBeLost(dlock.once("extend"))
    const released = yield* mayBeLost(dlock.once("release"))
    const guarded = yield* mayBeLost(dlock.once("guard"))
    const waiter = yield* Effect.forkChild(Effect.exit(Effect.scoped(dlock.lock("queue"))))
    // This query uses the waiter's connection, so the waiter has received its own reply too.
    yield* untilWaiting(dlock, "queue", 1)
    const bounded = yield* Effect.forkChild(Effect.exit(Effect.scoped(dlock.lock("queue", { wait: 500 }))))
    yield* untilWaiting(dlock, "queue", 2)
    return { scope, closing, extended, released, guarded, waiter, bounded }
  })

/** G8: a waiter whose timer fires late asks once more, because Redis may have answered in time. */
const waiterSettles = (what: string, waiter: Effect.Success<ReturnType<typeof begin>>["waiter"]) =>
  Effect.gen(function*() {
    const delays = monitorEventLoopDelay()
    delays.enable()
    const [exit, took] = yield* timed(Fiber.join(waiter))
    delays.disable()
    atMost(what, took, ttl + (delays.max / 1e6 >= timerLagMillis ? commandTimeout : 0) + slack)
    return tagOf(exit)
  })

const settleWhatBegan = (
  { bounded, extended, guarded, released, scope, waiter }: Effect.Success<ReturnType<typeof begin>>,
  name: string
) =>
  Effect.all({
    extend: settles(`${name}: extend`, commandTimeout + slack, extended.extend()),
    release: settles(`${name}: release`, commandTimeout + slack, released.release),
    scope: settles(`${name}: scope close`, commandTimeout + slack, Scope.close(scope, Exit.void)),
    guard: settles(`${name}: guard`, ttl + slack, guarded.guard(Effect.never)),
    bounded: settles(`${name}: waiter, wait 500`, 500 + slack, Effect.flatMap(Fiber.join(bounded), (exit) => exit)),
    waiter: waiterSettles(`${name}: waiter`, waiter)
  }, { concurrency: "unbounded" })

const heals: ReadonlyArray<readonly [how: string, HealOptions]> = [
  ["reset", {}],
  ["delivered late", { deliver: true }],
  ["dead for ever", { leaveDead: true }]
]

describe.concurrent("half-open connections", () => {
  describe.each(heals)("commands that are silent, and then %s", (how, options) => {
    test("G8: Every call settles in time while commands are silent, and the same layer works again afterwards", () =>
      Effect.gen(function*() {
        const { commands, dlock, other } = yield* setup()
        const began = yield* begin(dlock, other)
        commands.stall()
        const settled = yield* Effect.forkChild(settleWhatBegan(began, "silent commands"))
        assert.deepStrictEqual(yield* callsOn(dlock, "silent commands"), allFail)
        // Once more: by now the connection is a new one, as silent as the first.
        assert.deepStrictEqual(yield* callsOn(dlock, "silent commands, again"), allFail)
        const { extend, ...rest } = yield* Fiber.join(settled)
        assert.include(["BackendError", "LockLostError"], extend)
        assert.deepStrictEqual(rest, {
          release: "BackendError",
          scope: "success",
          guard: "LockLostError",
          bounded: "LockAcquisitionError",
          waiter: "BackendError"
        })
        commands.heal(options)
        const [, took] = yield* timed(Effect.retry(dlock.inspect("any"), { times: 100 }))
        atMost(`commands ${how}: first success after the heal`, took, ttl + slack)
        // No orphaned entry blocks a lock for longer than a lease lasts.
        const from = now()
        for (const key of ["once", "lock", "wait", "with", "scope", "extend", "release", "guard"]) {
          yield* Effect.scoped(other.lock(key))
        }
        atMost(`commands ${how}: all locks had by another process`, now() - from, ttl + slack)
        atMost(`commands ${how}: hand-over`, yield* handOver(other, dlock, "again"), 100)
      }))
  })

  describe.each(heals)("messages that are silent, and then %s", (how, options) => {
    test("Silent messages fail no call and delay a hand-over by up to a second, until the connection recovers", () =>
      Effect.gen(function*() {
        const { dlock, messages, other } = yield* setup({ ttl: 3_000 })
        messages.stall()
        atMost("silent messages: first hand-over", yield* handOver(other, dlock, "k"), 1_000 + slack)
        // On a busy machine even a free lock may take longer than the shortest wait.
        const calls = (yield* callsOn(dlock, "silent messages")).filter((tag) => tag !== "LockAcquisitionError")
        assert.isAtLeast(calls.length, 6)
        assert.isTrue(calls.every((tag) => tag === "success"))
        atMost("silent messages: later hand-over", yield* handOver(other, dlock, "k"), 1_000 + slack)
        messages.heal(options)
        atMost(`messages ${how}: hand-overs are quick again`, yield* untilQuick(other, dlock), 2_000)
      }))
  })

  test("G9: silent messages are noticed within 0.8 seconds, however rare the heartbeats are", () =>
    Effect.gen(function*() {
      const { dlock, messages, other } = yield* setup({ ttl: 30_000 })
      messages.stall()
      atMost("silent messages, long ttl: hand-over", yield* handOver(other, dlock, "k"), 800 + slack)
    }))

  test("G50: A holder that misses the message of a forced release learns of it at its next renewal", () =>
    Effect.gen(function*() {
      const { dlock, messages, other } = yield* setup()
      const lock = yield* mayBeLost(dlock.once("k"))
      messages.stall()
      assert.strictEqual(yield* other.forceRelease("k"), 1)
      const [error, took] = yield* timed(Effect.flip(lock.lost))
      assert.strictEqual(error.reason, "Superseded")
      atMost("forced release without messages: the holder is told", took, ttl / 3 + slack)
    }))

  test("G54: A call that Redis does not answer fails with BackendError Timeout", () =>
    Effect.gen(function*() {
      const { commands, dlock } = yield* setup()
      commands.stall()
      const [error, took] = yield* timed(Effect.flip(dlock.inspect("k")))
      assert.deepInclude({ ...error }, { _tag: "BackendError", reason: "Timeout" })
      atMost("silent commands: inspect", took, commandTimeout + slack)
    }))

  test("A permanently dead subscriber is detected even if no waiter waits for long", () =>
    Effect.gen(function*() {
      // The heartbeats of such a short ttl bring each grant before the messages are due to be probed.
      const { dlock, messages, other } = yield* setup({ ttl: 900 })
      messages.stall()
      yield* handOver(other, dlock, "k")
      messages.heal({ leaveDead: true })
      atMost("messages dead for ever, short ttl: hand-overs are quick again", yield* untilQuick(other, dlock), 2_000)
    }))

  test("G17: Every call settles while both connections are silent, and the same layer works again afterwards", () =>
    Effect.gen(function*() {
      const { commands, dlock, messages, other } = yield* setup()
      const began = yield* begin(dlock, other)
      commands.stall()
      messages.stall()
      const settled = yield* Effect.forkChild(settleWhatBegan(began, "silence"))
      assert.deepStrictEqual(yield* callsOn(dlock, "silence"), allFail)
      yield* Fiber.join(settled)
      commands.heal()
      messages.heal()
      const [, took] = yield* timed(Effect.retry(dlock.inspect("any"), { times: 100 }))
      atMost("both: first success after the heal", took, ttl + slack)
      atMost("both: hand-overs are quick again", yield* untilQuick(other, dlock), 2_000)
    }))

  describe.each([["commands"], ["messages"], ["commands", "messages"]] as const)(
    "silent %s %s:",
    (...sides) => {
      test("G8: closing the layer takes 1.5 seconds at most", () =>
        Effect.gen(function*() {
          // `commandTimeout` has its default value. Closing must not take that long.
          const { close, dlock, other, ...proxies } = yield* setup({ ttl, commandTimeout: 5_000 })
          const began = yield* begin(dlock, other)
          for (const side of sides) proxies[side!].stall()
          atMost(`${sides.join(" and ")} silent: layer closed`, (yield* timed(close))[1], 1_500)
          assert.isTrue(Exit.isFailure(yield* Effect.exit(began.guarded.check)))
          assert.isTrue(Exit.isFailure(yield* Fiber.join(began.waiter)))
        }))
    }
  )

  test("G8: Closing a layer that leads a flight takes one more second, and waits for the job's finalizers", () =>
    Effect.gen(function*() {
      const { close, commands, dlock, messages } = yield* setup({ ttl, commandTimeout: 5_000 })
      yield* mayBeLost(dlock.once("held"))
      const leads = yield* Latch.make()
      let ended = false
      const job = Effect.ensuring(
        Effect.andThen(leads.open, Effect.never),
        Effect.delay(Effect.sync(() => ended = true), 300)
      )
      yield* Effect.forkChild(dlock.fanout("led", job))
      yield* leads.await
      commands.stall()
      messages.stall()
      const [, took] = yield* timed(close)
      atMost("silent, with a lock and a flight: layer closed", took, 300 + 2_000 + slack)
      assert.isTrue(ended)
    }))
})
