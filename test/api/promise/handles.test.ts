import { assert, describe } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { isHeld, rejectionOf, test, untilAborted } from "./support.js"

describe("a held lock", () => {
  test("It is held until its release, which can be repeated, or until the end of its block", async (setup) => {
    const { a, b, key, waiting } = setup
    const first = await a.acquire(key)
    assert.isUndefined(await b.tryAcquire(key))
    const next = b.acquire(key)
    await waiting(1)
    await Promise.all([first.release(), first.release()])
    {
      await using second = await next
      await first.release()
      assert.isAbove(second.fencingToken, first.fencingToken)
      assert.isTrue(await isHeld(a, key))
    }
    await using third = await a.tryAcquire(key)
    assert.deepStrictEqual([third?.key, third?.signal.aborted, first.signal.aborted], [key, false, false])
  })

  test("A loss aborts its signal, and makes every release reject", async ({ a, key, operator }) => {
    const held = await a.acquire(key)
    await Effect.runPromise(operator.forceRelease(key))
    await untilAborted(held.signal)
    for (const error of [held.signal.reason, await rejectionOf(held.release()), await rejectionOf(held.release())]) {
      assert.instanceOf(error, DlockPromise.LockLostError)
    }
    await a.close()
  })

  test("`wait` and `signal` end the wait for it, and the signal has no effect afterwards", async ({ a, b, key }) => {
    const request = new AbortController()
    await using held = await a.acquire(key, { signal: request.signal })
    const cancelled = rejectionOf(b.acquire(key, { signal: request.signal }))
    assert.deepInclude(await rejectionOf(b.acquire(key, { wait: 10 })) as object, { reason: "Timeout" })
    request.abort("gone")
    assert.deepStrictEqual([await cancelled, held.signal.aborted, await isHeld(b, key)], ["gone", false, true])
  })

  test("`close` waits for its release", async ({ a, b, key }) => {
    const held = await a.acquire(key, { ttl: "1 hour" })
    const closed = a.close()
    assert.isTrue(await isHeld(b, key))
    await held.release()
    await closed
    assert.isFalse(await isHeld(b, key))
  })
})
