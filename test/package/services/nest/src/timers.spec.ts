/** What a service tests with fake timers. The Fastify service runs this file too, with Vitest in the place of Jest. */
import { afterEach, beforeEach, expect, it, jest } from "@jest/globals"
import { Dlock, DlockPromise } from "effect-dlock"

let locks: DlockPromise.Instance

beforeEach(() => {
  jest.useFakeTimers()
  locks = DlockPromise.make(Dlock.layerMemory)
})

afterEach(async () => {
  await locks.close()
  jest.useRealTimers()
})

it("`wait` ends when the fake clock reaches it", async () => {
  const held = await locks.acquire("k")
  let outcome: unknown = "waiting"
  locks.withLock("k", () => outcome = "ran", { wait: "1 minute" }).catch((error) => outcome = error)
  await jest.advanceTimersByTimeAsync(59_000)
  expect(outcome).toBe("waiting")
  await jest.advanceTimersByTimeAsync(2_000)
  expect(outcome).toBeInstanceOf(DlockPromise.LockAcquisitionError)
  await held.release()
})

it("`keep` expires when the fake clock reaches it", async () => {
  let runs = 0
  const load = () => locks.fanout("price", () => ++runs, { keep: "1 minute" })
  expect(await load()).toBe(1)
  await jest.advanceTimersByTimeAsync(59_000)
  expect(await load()).toBe(1)
  await jest.advanceTimersByTimeAsync(2_000)
  expect(await load()).toBe(2)
})

it("Two calls on one key hand over while the fake clock stands still", async () => {
  const steps: Array<string> = []
  const call = (name: string) =>
    locks.withLock("k", async () => {
      steps.push(`${name} starts`)
      await Promise.resolve()
      steps.push(`${name} ends`)
    })
  await Promise.all([call("a"), call("b")])
  expect(steps).toEqual(["a starts", "a ends", "b starts", "b ends"])
})
