/** The listing of "Overload" in docs/locks-in-depth.md. */
import { expect } from "vitest"
import { Overloaded, withLockOrShed } from "../../../examples/shedLoad.js"
import { rejectionOf, test } from "../../api/promise/support.js"

const times = <A>(length: number, make: () => Promise<A>) => Promise.all(Array.from({ length }, make))

test("Calls beyond ten never queue, and other keys are not affected", async ({ a, b, key, waiting }) => {
  const held = await b.acquire(key)
  let runs = 0
  const call = () => withLockOrShed(a, key, async () => ++runs)
  const admitted = times(10, call)
  for (const error of await times(100, () => rejectionOf(call()))) expect(error).toBeInstanceOf(Overloaded)
  expect(await withLockOrShed(a, `other ${key}`, async () => "ran")).toBe("ran")
  await waiting(10)
  await held.release()
  await admitted
  await times(10, call)
  expect(runs).toBe(20)
})

test("A job that throws and a call that fails give their places back", async ({ a, key }) => {
  const errors = async () => {
    const all = await times(10, () => rejectionOf(withLockOrShed(a, key, () => Promise.reject(new RangeError()))))
    return [...new Set(all.map((error) => Object(error).name))]
  }
  expect(await errors()).toEqual(["RangeError"])
  await a.close()
  expect([await errors(), await errors()]).toEqual([["BackendError"], ["BackendError"]])
})
