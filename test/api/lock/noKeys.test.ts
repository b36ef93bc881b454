/** A list of keys that comes from data can be empty, or long. */
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { test } from "../../support/virtualProcesses.js"
import { rejectionOf } from "../promise/support.js"

test("Without keys, the job runs and its lock is never lost, even while the store is down", (start) =>
  Effect.gen(function*() {
    const { cut, dlock } = yield* start()
    yield* cut
    assert.strictEqual(yield* dlock.withMulti(Effect.delay(Effect.succeed("ran"), "1 hour"), []), "ran")
    const locks = [
      yield* dlock.multi([]),
      yield* dlock.multi([[]], { wait: 1 }),
      yield* dlock.withMulti((lock) => Effect.succeed(lock), [])
    ]
    for (const lock of locks) {
      assert.deepStrictEqual([lock.keys, lock.fencingTokens], [[], new Map()])
      assert.isTrue(Option.isNone(yield* Effect.timeoutOption(lock.guard(lock.lost), "1 hour")))
      assert.strictEqual(Duration.toSeconds(yield* lock.remaining), 10)
      yield* Effect.all([lock.check, lock.extend("1 minute"), lock.release])
    }
  }))

it("With promises, so do jobs and handles, and invalid options are still rejected", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  assert.strictEqual(await locks.withMulti([], ({ fencingTokens }) => fencingTokens.size), 0)
  for (const handle of [await locks.acquireMulti([]), await locks.tryAcquireMulti([])]) {
    await handle!.extend()
    assert.deepStrictEqual([handle!.keys, handle!.signal.aborted], [[], false])
    await handle!.release()
  }
  assert.match(String(await rejectionOf(locks.withMulti([], () => {}, { ttl: -1 }))), /TypeError.*`ttl`/)
})

it("`close()` waits one `ttl` for a forgotten handle without keys, as for any other", async () => {
  const locks = DlockPromise.make(Layer.fresh(Dlock.layerMemory), { logger: { info() {}, warn() {}, error() {} } })
  const { signal } = await locks.acquireMulti([], { ttl: 100 })
  await locks.close()
  assert.isTrue(signal.aborted)
})

it("1,000 keys work, and more are rejected", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const sizeOf = (length: number) =>
    locks.withMulti(Array.from({ length }, (_, i) => `item:${i}`), ({ fencingTokens }) => fencingTokens.size)
  assert.strictEqual(await sizeOf(1_000), 1_000)
  assert.match(String(await rejectionOf(sizeOf(1_001))), /TypeError.*at most 1000 different keys, not 1001/)
})
