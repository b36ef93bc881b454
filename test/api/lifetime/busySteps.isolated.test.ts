/** A pitfall of docs/locks-in-depth.md, and its remedy: steps that do no asynchronous I/O, and together outlast the ttl. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { setImmediate } from "node:timers/promises"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { redisUrl } from "../../support/needs.js"
import { rejectionOf } from "../promise/support.js"

const ttl = 2_000
const steps = Array.from({ length: 60 })
const block = (millis: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis)
const step = () => block(ttl / 50)

const withPromises = async (between: () => unknown): Promise<string> => {
  await using locks = DlockPromise.make({ url: redisUrl(), ttl })
  return await locks.withLock(randomUUID(), async ({ signal }) => {
    for (const _ of steps) {
      signal.throwIfAborted()
      step()
      await between()
    }
    return "kept"
  })
}

it("A job that only checks its signal stops when its lock has expired", async () => {
  let count = 0
  assert.instanceOf(await rejectionOf(withPromises(() => count++)), DlockPromise.LockLostError)
  assert.isAtMost(count, 50)
})

it("`await setImmediate()` between the steps keeps the lock", async () => {
  assert.strictEqual(await withPromises(setImmediate), "kept")
})

it.for([1, 4])("It also does if the steps of %i jobs add up to a tenth of the ttl", async (jobs) => {
  await using locks = DlockPromise.make({ url: redisUrl(), ttl })
  const job = async () => {
    for (let i = 0; i < 12; i++) await setImmediate(block(ttl / 10 / jobs))
    return "kept"
  }
  const results = await Promise.all(Array.from({ length: jobs }, () => locks.withLock(randomUUID(), job)))
  assert.deepStrictEqual(results, Array(jobs).fill("kept"))
})

const withEffect = (between: Effect.Effect<void>) =>
  Effect.forEach(steps, () => Effect.andThen(Effect.sync(step), between)).pipe(
    Dlock.withLock(randomUUID()),
    Effect.match({ onFailure: ({ _tag }) => _tag, onSuccess: () => "kept" }),
    Effect.provide(Dlock.layerRedis({ url: redisUrl(), ttl }))
  )

it.live("`Effect.sleep(1)` keeps it too, and on Effect 3 `yieldNow` does not", () =>
  Effect.gen(function*() {
    assert.strictEqual(yield* withEffect(Effect.sleep(1)), "kept")
    assert.strictEqual(yield* withEffect(Effect.yieldNow), process.env["EFFECT"] === "3" ? "LockLostError" : "kept")
  }))
