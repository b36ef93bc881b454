/** The process that repeats the work of a shared job logs and counts that. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import type { Dlock } from "../../../src/index.js"
import { test } from "../../support/virtualProcesses.js"

type Start = Parameters<Parameters<typeof test>[1]>[0]

const restarts = Effect.map(TestEdition.metrics, (all) => all.get("dlock_fanout_restarts_total") ?? 0)

const setUp = (start: Start) =>
  Effect.gen(function*() {
    const lines: Array<string> = []
    const layer = yield* Scope.make()
    const old = yield* Scope.provide(start(), layer)
    const next = yield* TestEdition.loggedTo(({ message }) => void lines.push(String(message)))(start())
    const before = yield* restarts
    const reported = Effect.map(restarts, (after) => ({
      counted: after - before,
      logged: lines.filter((line) => line.includes("starts again")).length
    }))
    return { old, next, closeOld: Scope.close(layer, Exit.void), reported }
  })

const callAll = (dlock: Dlock.Service, count: number, job: Effect.Effect<void>) => {
  const ids = Array.from({ length: count }, (_, i) => `id ${i}`)
  const calls = Effect.forEach(ids, (id) => dlock.fanout(id, job), { concurrency: "unbounded" })
  return Effect.tap(Effect.forkScoped(calls), () => Effect.sleep(10))
}

for (const end of ["closes", "dies"] as const) {
  test(`After a process ${end}, its follower counts each restart, and logs 20`, (start) =>
    Effect.gen(function*() {
      const { closeOld, next, old, reported } = yield* setUp(start)
      yield* callAll(old.dlock, 50, Effect.never)
      const followers = yield* callAll(next.dlock, 50, Effect.void)
      yield* Effect.andThen(end === "closes" ? closeOld : old.cut, Fiber.join(followers))
      assert.deepStrictEqual(yield* reported, { counted: 50, logged: 20 })
    }))
}

test("A restart after a lost lease is counted, and the line about the loss is the only one", (start) =>
  Effect.gen(function*() {
    const { next, reported } = yield* setUp(start)
    const slowStop = Effect.onInterrupt(Effect.sleep(60_000), () => next.heal)
    const callers = yield* callAll(next.dlock, 1, slowStop)
    yield* Effect.andThen(next.cut, Fiber.join(callers))
    assert.deepStrictEqual(yield* reported, { counted: 1, logged: 0 })
  }))

test("Healthy sharing is no restart, nor is a new call while an unwanted job stops", (start) =>
  Effect.gen(function*() {
    const { next, old, reported } = yield* setUp(start)
    yield* callAll(old.dlock, 5, Effect.sleep(60_000))
    yield* Fiber.join(yield* callAll(next.dlock, 5, Effect.void))
    yield* Fiber.interrupt(yield* callAll(next.dlock, 5, Effect.ensuring(Effect.never, Effect.sleep(1_000))))
    yield* Effect.sleep(10)
    yield* Fiber.join(yield* callAll(next.dlock, 5, Effect.void))
    assert.deepStrictEqual(yield* reported, { counted: 0, logged: 0 })
  }))
