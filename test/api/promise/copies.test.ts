/** Many callers of one result, each of which gets a copy. */
import { afterEach, assert, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { vi } from "vitest"
import { pacedCopyOf } from "../../../src/internal/flight/pacedCopy.js"
import { longTtl } from "../../support/longTtl.js"
import { sharedRedis } from "../../support/needs.js"
import { rejectionOf } from "./support.js"

/** Two copies fill a turn. */
const large = () => Array.from({ length: 500_000 }, () => 0)
const times = <A>(length: number, make: () => A) => Array.from({ length }, make)

afterEach(() => void vi.useRealTimers())

it("A copy of a large result is made only when the previous caller has resumed", async () => {
  let copies = 0
  const result = {
    rows: [large(), large()],
    get number() {
      return ++copies
    }
  }
  const seen = await Promise.all(times(5, () => Effect.runPromise(pacedCopyOf(result)).then(() => copies)))
  assert.deepStrictEqual(seen, [1, 2, 3, 4, 5])
})

it("A small result is copied at once, however many callers it has, and while those of a large one wait", async () => {
  const [result, small] = [large(), times(100, () => 0)]
  const waiting = times(3, () => Effect.runPromise(pacedCopyOf(result)))
  assert.strictEqual(new Set(times(2_000, () => Effect.runSync(pacedCopyOf(small)))).size, 2_000)
  await Promise.all(waiting)
})

it.each(["new", "cached"])("The event loop turns between the callers of a large %s result", async (age) => {
  await using locks = DlockPromise.make({ ...sharedRedis(), prefix: randomUUID(), ttl: longTtl })
  const load = () => locks.fanout("k", large, { keep: "1 minute", accept: (rows) => rows[0]!++ === 0 })
  if (age === "cached") await load()
  const seen: Array<number> = []
  const calls = times(10, async () => seen.push((await load())[0]!++))
  // The first caller reads the cache alone.
  await calls[1]
  await new Promise((resolve) => setImmediate(resolve))
  assert.isBelow(seen.length, 10)
  await Promise.all(calls)
  assert.deepStrictEqual(seen, times(10, () => 0))
})

it("`close` waits for callers that have no copy yet, and a signal cancels one", async () => {
  const [locks, controller] = [DlockPromise.make(Dlock.layerMemory), new AbortController()]
  let resumed = 0
  const calls = times(10, () => locks.fanout("k", large).then(() => resumed++))
  const cancelled = rejectionOf(locks.fanout("k", large, { signal: controller.signal }))
  await calls[0]
  controller.abort("too late")
  assert.strictEqual(await cancelled, "too late")
  assert.isBelow(resumed, 10)
  await locks.close()
  assert.strictEqual(resumed, 10)
})

it("Under fake timers, all callers have their copies as soon as the job's time has passed", async () => {
  vi.useFakeTimers()
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const job = () => new Promise((resolve) => setTimeout(resolve, 100)).then(large)
  let resumed = 0
  times(20, () => locks.fanout("k", job).then(() => resumed++))
  await vi.advanceTimersByTimeAsync(0)
  await vi.advanceTimersByTimeAsync(100)
  assert.strictEqual(resumed, 20)
})
