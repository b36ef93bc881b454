/** Results that contain more than JSON, on each way to a caller. */
import { describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import assert from "node:assert/strict"
import type { World } from "../../support/processes.js"
import { newKey, untilFollowers } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"
import { makeJob } from "./sharing.suite.js"

export const row = () => ({
  id: 2n ** 70n,
  at: new Date(5),
  photo: Buffer.from("abc"),
  raw: Uint8Array.of(0, 255),
  byDay: new Map([[new Date(6), { at: new Date(7) }]]),
  tags: new Set([{ name: "a" }]),
  scores: [NaN, Infinity, -Infinity, undefined]
})

export const values = (world: World) => {
  const setup = Effect.gen(function*() {
    const start = yield* world.makeServer
    return { a: yield* start, b: yield* start, id: yield* newKey }
  })

  describe(`dates, bytes and collections on ${world.name}`, () => {
    world.test("They reach the leader, a follower, `keep`, `accept` and a stale hit", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const seen: Array<unknown> = []
        const options = {
          keep: (exit: Exit.Exit<unknown, unknown>) => {
            seen.push(Exit.isSuccess(exit) && exit.value)
            return 1
          },
          stale: "1 hour"
        } as const
        const job = makeJob<unknown>()
        const leader = yield* Effect.forkChild(a.dlock.fanout(id, job.effect, options))
        yield* job.started
        const follower = yield* Effect.forkChild(b.dlock.fanout(id, job.mustNotRun, options))
        yield* untilFollowers(a.dlock, id, 1)
        yield* Deferred.succeed(job.outcome, row())
        seen.push(yield* Fiber.join(leader), yield* Fiber.join(follower))
        yield* world.elapse(0.05)
        seen.push(yield* b.dlock.fanout(id, Effect.never, { ...options, accept: (value) => seen.push(value) > 0 }))
        assert.deepEqual(seen, Array.from({ length: 5 }, row))
      }))

    world.test("They reach the callbacks of `push`", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const seen: Array<unknown> = []
        const callback = (exit: Exit.Exit<unknown, unknown>) =>
          Effect.sync(() => void seen.push(Exit.isSuccess(exit) && exit.value))
        const { complete } = yield* a.dlock.push(id, callback)
        yield* Effect.flip(b.dlock.push(id, callback))
        yield* complete(Exit.succeed(row()))
        yield* runForkedFibers
        yield* until(() => seen.length === 2)
        assert.deepEqual(seen, [row(), row()])
      }))
  })
}
