/** What docs/migrating.md says about this library. test/package/migrating.test.ts runs it beside the other ones. */
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { afterEach, beforeEach, expect, it, vi } from "vitest"
import { bothLocks } from "../../../examples/bothLocks.js"

let locks: DlockPromise.Instance

beforeEach(() => {
  vi.useFakeTimers()
  locks = DlockPromise.make(Dlock.layerMemory)
})

afterEach(async () => {
  await settled(locks.close())
  vi.useRealTimers()
})

const sleep = (millis: number) => new Promise((resolve) => setTimeout(resolve, millis))

/** The result or the error of a call, after ten seconds. */
const settled = async (call: Promise<unknown>): Promise<unknown> => {
  const outcome = call.catch((error: unknown) => error)
  await vi.advanceTimersByTimeAsync(10_000)
  return outcome
}

const untilAborted = ({ signal }: { readonly signal: AbortSignal }) => once(signal, "abort")

it("`bothLocks` does not start a job whose new lock was lost while it waited for the old one", async () => {
  const job = vi.fn(async () => {})
  const { withLock } = bothLocks(locks, (_, inner) => sleep(2_000).then(() => inner()))
  expect(await settled(withLock("k", job, { maxHold: 1_000 }))).toBeInstanceOf(DlockPromise.LockLostError)
  expect(job).not.toHaveBeenCalled()
})

it("`bothLocks` passes on the fencing token, and the loss of either lock", async () => {
  const old = new AbortController()
  const { withLock } = bothLocks(locks, (_, inner) => inner(old.signal))
  expect(await settled(withLock("a", async (lock) => lock.fencingToken))).toBeGreaterThan(0)
  expect(await settled(withLock("b", untilAborted, { maxHold: 1_000 }))).toBeInstanceOf(DlockPromise.LockLostError)
  setTimeout(() => old.abort("lost"), 1_000)
  expect(await settled(withLock("c", (lock) => untilAborted(lock).then(() => lock.signal.reason)))).toBe("lost")
})

it.each([[undefined, false], [1_000, true]])(
  "With `maxRun: %s`, an id recovers from a hung job: %s",
  async (maxRun, recovers) => {
    const calls = Array.from({ length: 10 }, async (_, i) => {
      await sleep(i * 400)
      // Fake timers do not reach `AbortSignal.timeout`.
      const timeout = new AbortController()
      setTimeout(() => timeout.abort(), 1_000)
      const job = async (context: DlockPromise.FanoutContext) =>
        i === 0 ? untilAborted(context).then(() => false) : true
      return locks.fanout("id", job, { maxRun, signal: timeout.signal }).catch(() => false)
    })
    expect(await settled(calls.at(-1)!)).toBe(recovers)
  }
)

it.each(["", undefined, null, 0])("`withMulti` and `acquireMulti` refuse the falsy key %j", async (key) => {
  // SAFETY: dlock 12 has no types, so its callers pass anything.
  const keys = ["a", key as string]
  expect(await settled(locks.withMulti(keys, async () => "ran"))).toBeInstanceOf(DlockPromise.InvalidKeyError)
  expect(await settled(locks.acquireMulti(keys, { wait: 0 }))).toBeInstanceOf(DlockPromise.InvalidKeyError)
})

it("A `Date` in a shared result stays a `Date`, and another object with methods is a `FanoutError`", async () => {
  expect(await locks.fanout("id", async () => ({ at: new Date(0) }))).toStrictEqual({ at: new Date(0) })
  expect(await settled(locks.fanout("id", async () => ({ at: /a/ })))).toBeInstanceOf(DlockPromise.FanoutError)
})

it.each([
  [{}, false],
  [{ renew: false }, true],
  [{ maxHold: 1_000 }, true]
])("With %j, the key of a hung job becomes free: %s", async (options, acquired) => {
  const hung = locks.withLock("k", () => sleep(9_000), { ttl: 1_000, ...options }).catch(() => {})
  const next = sleep(5_000).then(() => locks.withLockIfAvailable("k", async () => {}))
  expect(await settled(next)).toMatchObject({ acquired })
  await hung
})

it("Calls that each provide `layerMemory` do not exclude each other", async () => {
  const call = Effect.sleep(1_000).pipe(
    Effect.as("ran"),
    Dlock.withLock("k", { wait: 0 }),
    Effect.provide(Dlock.layerMemory)
  )
  expect(await settled(Promise.all([Effect.runPromise(call), Effect.runPromise(call)]))).toEqual(["ran", "ran"])
})
