/** The functions of `DlockPromise`. Each calls the function of the same name in the service. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type { Service } from "../../Dlock.js"
import type { Attempt, Job, LockContext, Locks } from "../../DlockPromise.js"
import type * as Lock from "../../Lock.js"
import type { CallSite } from "../api/callSite.js"
import { callSite } from "../api/callSite.js"
import * as Reentrancy from "../api/reentrancy.js"
import type { Dlock } from "../api/tag.js"
import { complete, withDlock } from "../api/tag.js"
import { Thrown } from "../foreignErrors.js"
import { withoutUndefined } from "../helpers.js"
import { logWarning } from "../log.js"
import type { Call } from "./calls.js"
import { Calls } from "./calls.js"
import { fanout } from "./fanout.js"
import { awaitJob, bindJob } from "./jobs.js"

export const makeLocks = (layer: Layer.Layer<Dlock, unknown>): Locks => {
  const calls = new Calls(layer)

  /** Runs a job under what `hold` acquires. */
  const underLock = <L extends Lock.Lease, Context, A, B>(
    { contextOf, job, operation, signal, site }: LockCall<L, Context, A>,
    hold: (dlock: Service, body: (lock: L) => Effect.Effect<A, Thrown>) => Effect.Effect<B, unknown>
  ): Promise<B> => {
    // A singleton may run forever, so it can be stopped at any time.
    const isSingleton = operation === "singleton"
    return calls.run({ operation, signal, onClose: isSingleton ? "cancelAlways" : "cancel" }, (call) => {
      const start = bindJob(operation, job)
      const body = (lock: L) => {
        // The interruption of a cancelled call can still be on its way.
        if (call.cancelled.aborted) return Effect.interrupt
        call.isCommitted = !isSingleton
        const run = { ...Reentrancy.enclosureOfLock(lock), owner: calls, hasSettled: false }
        const abortReason = Effect.match(lock.check, {
          onFailure: (lost) => lost,
          onSuccess: () => call.cancelled.reason
        })
        return awaitJob((signal) => start(contextOf(lock, signal), call.inside, run), abortReason)
      }
      return withDlock(operation, site, (dlock) => logHiddenException(call, hold(dlock, body)))
    })
  }

  return {
    withLock: (key, job, options) =>
      underLock(
        { operation: "withLock", site: callSite(), job, contextOf, signal: options?.signal },
        (dlock, body) => dlock.withLock(body, key, options)
      ),
    withLockIfAvailable: (key, job, options) =>
      underLock(
        { operation: "withLockIfAvailable", site: callSite(), job, contextOf, signal: options?.signal },
        (dlock, body) => Effect.map(dlock.withLockIfAvailable(body, key, options), toAttempt)
      ),
    withMulti: (keys, job, options) =>
      underLock(
        { operation: "withMulti", site: callSite(), job, contextOf: multiContextOf, signal: options?.signal },
        (dlock, body) => dlock.withMulti(body, keys, options)
      ),
    singleton: (key, job, options) =>
      underLock(
        { operation: "singleton", site: callSite(), job, contextOf, signal: options?.signal },
        (dlock, body) => dlock.singleton(key, body, options)
      ),
    semaphore: (key, defaults) => ({
      withPermits: (permits, job, options) =>
        underLock(
          { operation: "withPermits", site: callSite(), job, contextOf, signal: options?.signal },
          (dlock, body) =>
            Effect.flatMap(
              dlock.semaphore(key, { ...defaults, ...withoutUndefined(options) }),
              (semaphore) => semaphore.withPermits(permits)(body)
            )
        ),
      withPermitsIfAvailable: (permits, job, options) =>
        underLock(
          { operation: "withPermitsIfAvailable", site: callSite(), job, contextOf, signal: options?.signal },
          (dlock, body) =>
            Effect.flatMap(
              dlock.semaphore(key, { ...defaults, ...withoutUndefined(options) }),
              (semaphore) => Effect.map(semaphore.withPermitsIfAvailable(permits)(body), toAttempt)
            )
        )
    }),
    readWriteLock: (key, defaults) => ({
      withRead: (job, options) =>
        underLock(
          { operation: "withRead", site: callSite(), job, contextOf, signal: options?.signal },
          (dlock, body) =>
            Effect.flatMap(dlock.readWriteLock(key, { ...defaults, ...withoutUndefined(options) }), (lock) =>
              lock.withRead(body))
        ),
      withWrite: (job, options) =>
        underLock(
          { operation: "withWrite", site: callSite(), job, contextOf, signal: options?.signal },
          (dlock, body) =>
            Effect.flatMap(dlock.readWriteLock(key, { ...defaults, ...withoutUndefined(options) }), (lock) =>
              lock.withWrite(body))
        )
    }),
    fanout: (id, job, options) => fanout(calls, callSite(), id, job, options),
    forget: (id) => {
      const forgotten = withDlock("forget", callSite(), (dlock) => complete(dlock).forget(id))
      return calls.run({ operation: "forget", onClose: "finish" }, () => forgotten)
    },
    health: () => {
      const health = withDlock("health", callSite(), (dlock) => dlock.health)
      return calls.run({ operation: "health", onClose: "cancel" }, () => health)
    },
    close: () => calls.close()
  }
}

interface LockCall<L, Context, A> {
  readonly operation: string
  readonly site: CallSite | undefined
  readonly job: Job<Context, A>
  readonly contextOf: (lock: L, signal: AbortSignal) => Context
  readonly signal: AbortSignal | undefined
}

const contextOf = ({ fencingToken }: Lock.Lock, signal: AbortSignal): LockContext => ({ signal, fencingToken })

const multiContextOf = ({ fencingTokens }: Lock.MultiLock, signal: AbortSignal) => ({ signal, fencingTokens })

const toAttempt = <A>(ran: Option.Option<A>): Attempt<A> =>
  Option.isSome(ran) ? { acquired: true, value: ran.value } : { acquired: false }

/** A promise has one reason. If that is the loss of the lock or a cancellation, the job's exception is logged. */
const logHiddenException = <A>(call: Call, effect: Effect.Effect<A, unknown>): Effect.Effect<A, unknown> =>
  Effect.onError(effect, (cause) => {
    const hidden = Edition.errorsIn(cause).slice(call.cancelled.aborted ? 0 : 1).find((error) =>
      error instanceof Thrown
    )
    return hidden === undefined ? Effect.void : logWarning("A job threw after it was told to stop", hidden.error)
  })
