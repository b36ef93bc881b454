/** The calls that wait for the key "k", and run a job under it. Two calls of one form exclude each other. */
import * as Effect from "effect/Effect"
import type { Dlock, Lock } from "../../../src/index.js"

export type Form = (
  dlock: Dlock.Service,
  job: Effect.Effect<unknown>,
  options?: Lock.Options
) => Effect.Effect<unknown, unknown>

export const exclusiveForms: Readonly<Record<string, Form>> = {
  withLock: (dlock, job, options) => dlock.withLock(job, "k", options),
  lock: (dlock, job, options) => Effect.scoped(Effect.flatMap(dlock.lock("k", options), (lock) => lock.guard(job))),
  withMulti: (dlock, job, options) => dlock.withMulti(job, ["k", "l"], options),
  withPermits: (dlock, job, options) =>
    Effect.flatMap(dlock.semaphore("k", { permits: 3, ...options }), (three) => three.withPermits(2)(job)),
  take: (dlock, job, options) =>
    Effect.scoped(
      Effect.flatMap(Effect.flatMap(dlock.semaphore("k", options), (one) => one.take()), (lock) => lock.guard(job))
    ),
  withWrite: (dlock, job, options) => Effect.flatMap(dlock.readWriteLock("k", options), (lock) => lock.withWrite(job))
}
