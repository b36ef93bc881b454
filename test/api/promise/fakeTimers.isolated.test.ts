/** One instance for many tests, each with its own fake timers. Others were installed when the library was loaded. */
import { scheduler } from "node:timers/promises"
import { afterAll, afterEach, assert, describe, it, vi } from "vitest"
import { redisUrl } from "../../support/needs.js"
import { assertFollowsFakeClock } from "./fakeClock.js"

/** Jest fakes all of these by default. */
const useFakeTimers = () =>
  vi.useFakeTimers({
    toFake: ["setTimeout", "clearTimeout", "setImmediate", "clearImmediate", "queueMicrotask", "Date", "hrtime"]
  })

useFakeTimers()
const { Dlock, DlockPromise } = await import("effect-dlock")
vi.useRealTimers()

afterEach(() => void vi.useRealTimers())

describe("a shared instance", { timeout: 20_000 }, () => {
  const locks = DlockPromise.make(Dlock.layerMemory)
  afterAll(() => locks.close())

  it("It follows each new fake clock", async () => {
    await locks.withLock("k", () => {})
    for (let test = 0; test < 3; test++) {
      useFakeTimers()
      await assertFollowsFakeClock(locks)
      vi.useRealTimers()
    }
  })

  it("It follows a fake clock that was reset", async () => {
    useFakeTimers()
    await assertFollowsFakeClock(locks)
    vi.clearAllTimers()
    await assertFollowsFakeClock(locks)
  })

  it("It returns to real timers", async () => {
    useFakeTimers()
    await locks.withLock("k", () => {}, { maxHold: 10 })
    vi.useRealTimers()
    await using _ = await locks.acquire("k")
    assert.strictEqual(await locks.withLock("k", () => {}, { wait: 20 }).catch(({ reason }) => reason), "Timeout")
  })

  it("A sleep stays on its real timer if a test replaces only `setTimeout`", async () => {
    await using _ = await locks.acquire("k")
    const waiting = locks.withLock("k", () => {}, { wait: 1_000 }).catch(({ reason }) => reason)
    await scheduler.yield()
    vi.useFakeTimers({ toFake: ["setTimeout"] })
    await locks.withLock("other", () => {})
    assert.strictEqual(vi.getTimerCount(), 0)
    vi.useRealTimers()
    assert.strictEqual(await waiting, "Timeout")
  })

  it("A long queue needs no timer", async () => {
    useFakeTimers()
    const turns = Array.from({ length: 600 }, (_, i) => i)
    assert.deepStrictEqual(await Promise.all(turns.map((i) => locks.withLock("k", async () => i))), turns)
  })
})

it("Calls reach Redis, and the instance closes, while the fake clock stands still", { timeout: 20_000 }, async () => {
  useFakeTimers()
  await using locks = DlockPromise.make({ url: redisUrl(), prefix: crypto.randomUUID() })
  const turns = Array.from({ length: 50 }, (_, i) => i)
  assert.deepStrictEqual(await Promise.all(turns.map((i) => locks.withLock(`${i}`, () => i))), turns)
})

it("A layer opens although the mock of `Date.now` returns a fraction", async ({ onTestFinished }) => {
  const mock = vi.spyOn(Date, "now").mockImplementation(() => performance.timeOrigin + performance.now() + 0.25)
  onTestFinished(() => mock.mockRestore())
  await using locks = DlockPromise.make(Dlock.layerMemory)
  assert.strictEqual(await locks.withLock("k", () => "held"), "held")
})
