import type { DlockPromise } from "effect-dlock"
import { assert, vi } from "vitest"

/** Asserts that `wait` ends by the fake clock, and that a held lock is renewed by it. */
export const assertFollowsFakeClock = async (locks: DlockPromise.Instance): Promise<void> => {
  await using held = await locks.acquire("k")
  let reason: unknown
  locks.withLock("k", () => {}, { wait: "1 minute" }).catch((error) => reason = error.reason)
  await vi.advanceTimersByTimeAsync(59_000)
  assert.isUndefined(reason)
  await vi.advanceTimersByTimeAsync(2_000)
  assert.deepStrictEqual([reason, held.signal.aborted], ["Timeout", false])
}
