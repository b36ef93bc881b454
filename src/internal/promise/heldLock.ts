/**
 * A lock that is held by a handle. It runs a job that waits for `release`, so it behaves like any other call. A handle
 * can be forgotten, so that job also ends when the lease is lost, and one ttl after `close`.
 */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { LockLostError } from "../../DlockError.js"
import type { HeldLock, LockContext } from "../../DlockPromise.js"
import type * as Lock from "../../Lock.js"
import type { BoundLease } from "../api/holds.js"
import { warnOfOverrun, wasLeftToExpire } from "../api/overrun.js"
import { enclosureOfLock } from "../api/reentrancy.js"
import { sleep } from "../engine/clock.js"
import { isLost } from "../lease/leaseMachine.js"
import { abandon } from "../lease/reservations.js"
import { logWarning } from "../log.js"
import type { PromiseCall } from "./call.js"
import type { Calls } from "./calls.js"

/** Node 20 defines the symbol only in its main context, so not in a test of Jest. TypeScript falls back to this one. */
export const asyncDispose: typeof Symbol.asyncDispose = Symbol.asyncDispose ?? Symbol.for("nodejs.asyncDispose")

export class HandleJob {
  #end = (): void => {}
  readonly #ended = new Promise<void>((resolve) => this.#end = resolve)
  #isReleased = false
  #cancelWarning: (() => void) | undefined

  constructor(private readonly calls: Calls, private readonly key: string) {}

  /** Resolves when `run` starts the job, or with what `run` returns if it does not. */
  handle<A>(run: (job: (context: LockContext) => Promise<void>) => Promise<A>): Promise<HeldLock | A> {
    return new Promise((resolve, reject) => {
      const release = async () => {
        this.#isReleased = true
        this.#cancelWarning?.()
        this.#end()
        await released
      }
      const released = run(({ fencingToken, signal }) => {
        resolve({ key: this.key, signal, fencingToken, release, [asyncDispose]: release })
        return this.#ended
      })
      // A loss shows in the signal, and in `release`.
      released.then(resolve, reject)
    })
  }

  /** Runs the body that awaits the job. The watcher is no child, because a request to stop would interrupt it. */
  watch<A, E>(call: PromiseCall, lock: Lock.Lock, body: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const startWatcher = Effect.withFiber<Edition.AnyFiber>((fiber) => {
      const start = Edition.starter<never>(fiber)
      const { bound } = enclosureOfLock(lock)
      // A service that was written by hand does not tell a request to stop from a loss.
      const lost = bound === undefined ? Effect.ignore(lock.lost) : this.#untilLost(start, bound)
      return Effect.succeed(start(Effect.map(Effect.raceFirst(lost, this.#afterClose(call, lock, bound)), this.#end)))
    })
    return Effect.acquireUseRelease(
      startWatcher,
      () => body,
      (watcher) => Effect.sync(() => Edition.interrupt(watcher))
    )
  }

  #untilLost(start: Edition.Start<never>, { env: { engine }, lease }: BoundLease): Effect.Effect<void> {
    return Edition.callback<void>((resume) =>
      Effect.sync(engine.watch(lease, () => {
        if (!isLost(lease.state)) return
        if (!this.#isReleased && !wasLeftToExpire(lease)) this.#cancelWarning = warnOfOverrun(start, lease)
        resume(Effect.void)
      }))
    )
  }

  /** The one case in which a lock is given up although its work may still run (G99, a lock outlasts its work). */
  #afterClose(call: PromiseCall, lock: Lock.Lock, bound: BoundLease | undefined): Effect.Effect<void> {
    const { fencingToken, key } = lock
    return this.calls.closing.pipe(
      Effect.andThen(
        bound ? Effect.succeed(bound.lease.terms.ttlMillis) : Effect.map(lock.remaining, Duration.toMillis)
      ),
      Effect.flatMap(sleep),
      Effect.andThen(logWarning(`The handle for "${key}" was not released, so \`close\` has taken its lock away`)),
      Effect.map(() => call.abort(new LockLostError({ keys: [key], reason: "Expired", fencingToken }))),
      Effect.andThen(bound ? abandon(bound.env.engine, bound.lease) : Effect.void)
    )
  }
}
