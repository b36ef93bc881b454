/** Calls of `fanout` that a job may or may not wait for. */
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { vi } from "vitest"
import type { DlockPromise } from "../../../src/index.js"
import { ByFlight } from "../../../src/internal/api/holds/sharedJob.js"
import { ttl, World } from "../lifetime/search.js"

/** How and when a call ends that a promise job makes for its own id after 100 ms. */
const innerCall = async (jobMillis: number, maxRun?: number, options?: DlockPromise.InstanceOptions) => {
  const world = new World()
  const locks = await world.instance("a", options)
  let ended: Promise<unknown> | undefined
  const outer = locks.fanout("id", async () => {
    const startedAt = world.now
    await world.sleep(100)
    ended = locks.fanout("id", () => "inner").catch(({ reason }) => `${reason} after ${world.now - startedAt}`)
    await world.sleep(jobMillis)
    return "outer"
  }, { maxRun })
  await Promise.allSettled([outer, world.elapse(60_000)])
  return ended
}

it("R61: A call that only has the async context of a job waits for a ttl, or half of the remaining `maxRun`", async () => {
  assert.strictEqual(await innerCall(ttl - 100), "outer")
  assert.strictEqual(await innerCall(2 * ttl), `Abandoned after ${100 + ttl}`)
  assert.strictEqual(await innerCall(2 * ttl, 1_100), "Abandoned after 600")
  assert.strictEqual(await innerCall(2 * ttl, undefined, { reentrant: "wait" }), "outer")
})

it("R61: A child of a job fails at once, and a detached fiber waits, also through another job", async () => {
  const world = new World()
  const dlock = await world.process("a")
  const direct = dlock.fanout("id", Effect.succeed("inner"))
  const cases = [[Effect.forkChild, 100, "Abandoned"], [Effect.forkDetach, 100, "outer"], [
    Effect.forkDetach,
    2 * ttl,
    "Abandoned"
  ]] as const
  for (const call of [direct, dlock.fanout("other", direct)]) {
    for (const [fork, jobMillis, expected] of cases) {
      let result: unknown
      const inner = Effect.match(call, {
        onSuccess: (value) => result = value,
        onFailure: ({ reason }) => result = reason
      })
      const nested = Effect.flatMap(Effect.forkChild(inner), Fiber.join)
      world.fork(dlock.fanout("id", Effect.as(Effect.andThen(fork(nested), Effect.sleep(jobMillis)), "outer")))
      await world.elapse(60_000)
      assert.strictEqual(result, expected)
    }
  }
})

it("R61: The check takes a few steps for each call, however the jobs wait for each other", async () => {
  const count = 200
  const shapes: ReadonlyArray<(job: number) => ReadonlyArray<number>> = [
    (job) => job > 0 ? [job - 1] : [],
    (job) => job < count - 1 ? [job + 1] : [],
    (job) => job === 0 ? Array.from({ length: count / 2 }, (_, i) => i + 1) : job > count / 2 ? [0] : []
  ]
  for (const awaitedBy of shapes) {
    const world = new World()
    const [dlock, go] = [await world.process("a"), Deferred.makeUnsafe<void>()]
    for (let job = 0; job < count; job++) {
      const calls = Effect.forEach(awaitedBy(job), (id) => dlock.fanout(`${id}`, Effect.void), { concurrency: count })
      world.fork(dlock.fanout(`${job}`, Effect.andThen(Effect.delay(calls, 10 + job), Deferred.await(go))))
    }
    using lookups = vi.spyOn(ByFlight.prototype, "of")
    await world.elapse(1_000)
    assert.closeTo(lookups.mock.calls.length, 3 * count, 2 * count)
    world.fork(Deferred.succeed(go, undefined))
    await world.elapse(1_000)
  }
})
