/** A lock that is held by a handle. It runs a job that waits for `release`, so it behaves like any other call. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { LockLostError } from "../../DlockError.js"
import type { HeldLock, Job, LockContext } from "../../DlockPromise.js"
import type * as Lock from "../../Lock.js"
import { sleep } from "../engine/clock.js"
import { logWarning } from "../log.js"
import type { PromiseCall } from "./call.js"
import type { Calls } from "./calls.js"

/** Node 20 defines the symbol only in its main context, so not in a test of Jest. TypeScript falls back to this one. */
export const asyncDispose: typeof Symbol.asyncDispose = Symbol.asyncDispose ?? Symbol.for("nodejs.asyncDispose")

/** Resolves when `run` starts its job, or with what `run` returns if it does not. */
export const hold = <A>(key: string, run: (job: Job<LockContext, void>) => Promise<A>): Promise<HeldLock | A> =>
  new Promise((resolve, reject) => {
    const released = run(({ fencingToken, signal }) =>
      new Promise((endJob) => {
        const release = async () => {
          endJob()
          await released
        }
        signal.addEventListener("abort", () => endJob())
        resolve({ key, signal, fencingToken, release, [asyncDispose]: release })
      })
    )
    // A loss shows in the signal, and in `release`.
    released.then(resolve, reject)
  })

/** Nothing shows whether a handle is still in use, so `close` waits for it only as long as its present lease lasts. */
export const endAfterClose = (calls: Calls, call: PromiseCall, lock: Lock.Lock): Effect.Effect<unknown> => {
  const { fencingToken, key } = lock
  return calls.closing.pipe(
    Effect.andThen(lock.remaining),
    Effect.flatMap((remaining) => sleep(Duration.toMillis(remaining))),
    Effect.andThen(logWarning(`The handle for "${key}" was not released, so \`close\` has taken its lock away`)),
    Effect.map(() => call.abort(new LockLostError({ keys: [key], reason: "Expired", fencingToken }))),
    Effect.interruptible,
    Effect.forkChild
  )
}
