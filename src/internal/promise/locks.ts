/** The functions of `DlockPromise`. Each calls the function of the same name in the service. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type { Service } from "../../Dlock.js"
import type { Attempt, Instance, InstanceOptions, Job, LockContext, LockOptions } from "../../DlockPromise.js"
import type * as Lock from "../../Lock.js"
import type { CallSite } from "../api/callSite.js"
import { callSite } from "../api/callSite.js"
import { checkObject } from "../api/options.js"
import * as Reentrancy from "../api/reentrancy.js"
import type { Dlock } from "../api/tag.js"
import { complete, withDlock } from "../api/tag.js"
import { Thrown } from "../foreignErrors.js"
import { withoutUndefined } from "../helpers.js"
import { logWarning } from "../log.js"
import type { Call } from "./calls.js"
import { Calls } from "./calls.js"
import { fanout } from "./fanout.js"
import { asyncDispose, endAfterClose, hold } from "./heldLock.js"
import { awaitJob, bindJob } from "./jobs.js"
import * as Logger from "./logger.js"
import * as Prometheus from "./prometheus.js"
import * as Timers from "./timers.js"

/** `unknown` are the names of options that have no effect. */
export const makeInstance = (
  layer: Layer.Layer<Dlock, unknown>,
  { logger, reentrant }: InstanceOptions,
  unknown: ReadonlyArray<string>
): Instance => {
  const logging = Logger.layerOf(logger)
  if (unknown.length > 0) {
    const names = unknown.map((name) => `\`${name}\``).join(", ")
    Effect.runSync(Effect.provide(logWarning(`\`DlockPromise.make\` ignores unknown options: ${names}`), logging))
  }
  const calls = new Calls(Layer.provideMerge(layer, Layer.merge(logging, Timers.layer)))

  /** The options of a call override those of its semaphore or read-write lock, and these those of the instance. */
  const merged = <O extends object>(defaults: O | undefined, options?: LockOptions): Partial<O> & LockOptions => ({
    reentrant,
    ...withoutUndefined(defaults),
    ...withoutUndefined(options)
  })

  const withDefault = <O extends LockOptions>(options: O | undefined) =>
    reentrant === undefined ? options : merged(options)

  /** Runs a job under what `acquire` acquires. */
  const underLock = <L extends Lock.Lease, Context, A, B>(
    { contextOf, job, operation, options, site }: LockCall<L, Context, A>,
    acquire: (dlock: Service, body: (lock: L) => Effect.Effect<A, Thrown>, call: Call) => Effect.Effect<B, unknown>
  ): Promise<B> => {
    // A singleton may run forever, so it can be stopped at any time.
    const isSingleton = operation === "singleton"
    return calls.run(
      { operation, signal: options?.signal, onClose: isSingleton ? "cancelAlways" : "cancel" },
      (call) => {
        const start = bindJob(operation, job)
        const body = (lock: L) => {
          // The interruption of a cancelled call can still be on its way.
          if (call.cancelled.aborted) return Effect.interrupt
          call.phase = isSingleton ? "Running" : "Committed"
          const run = { ...Reentrancy.enclosureOfLock(lock), owner: calls, hasSettled: false }
          const abortReason = Effect.match(lock.check, {
            onFailure: (lost) => lost,
            onSuccess: () => call.cancelled.reason
          })
          let exit: Exit.Exit<A, Thrown> | undefined
          const awaited = awaitJob(
            (signal) => start(contextOf(lock, signal), call.inside, run).then((settled) => exit = settled),
            abortReason
          )
          const noteSuccess = () => exit !== undefined && Exit.isSuccess(exit) && call.succeed(exit.value)
          return isSingleton ? Effect.ensuring(awaited, Effect.ignore(Effect.map(lock.check, noteSuccess))) : awaited
        }
        return withDlock(operation, site, (dlock) => logHiddenException(call, acquire(dlock, body, call)))
      }
    )
  }

  /** Acquires with a `with…` function of the service, and returns a handle. */
  const handle = <B>(
    { key, ...call }: Pick<LockCall<never, never, never>, "operation" | "options" | "site"> & { readonly key: string },
    acquire: (dlock: Service, body: (lock: Lock.Lock) => Effect.Effect<void, Thrown>) => Effect.Effect<B, unknown>
  ) =>
    hold(key, (job) => {
      if (call.options !== undefined) checkObject(call.options, "{ ttl }")
      return underLock(
        { ...call, job, contextOf },
        (dlock, body, call) => acquire(dlock, (lock) => Effect.andThen(endAfterClose(calls, call, lock), body(lock)))
      )
    })

  return {
    withLock: (key, job, options) =>
      underLock(
        { operation: "withLock", site: callSite(), job, contextOf, options },
        (dlock, body) => dlock.withLock(body, key, withDefault(options))
      ),
    withLockIfAvailable: (key, job, options) =>
      underLock(
        { operation: "withLockIfAvailable", site: callSite(), job, contextOf, options },
        (dlock, body) => Effect.map(dlock.withLockIfAvailable(body, key, options), toAttempt)
      ),
    withMulti: (keys, job, options) =>
      underLock(
        { operation: "withMulti", site: callSite(), job, contextOf: multiContextOf, options },
        (dlock, body) => dlock.withMulti(body, keys, withDefault(options))
      ),
    acquire: (key, options) =>
      handle(
        { operation: "acquire", site: callSite(), key, options },
        // SAFETY: the job has run, so the caller already has the handle, and never sees this value.
        (dlock, body) => dlock.withLock(body, key, withDefault(options)) as Effect.Effect<never, unknown>
      ),
    tryAcquire: (key, options) =>
      handle(
        { operation: "tryAcquire", site: callSite(), key, options },
        (dlock, body) => Effect.as(dlock.withLockIfAvailable(body, key, options), undefined)
      ),
    singleton: (key, job, options) =>
      underLock(
        { operation: "singleton", site: callSite(), job, contextOf, options },
        (dlock, body) => dlock.singleton(key, body, withDefault(options))
      ),
    semaphore: (key, defaults) => {
      if (defaults !== undefined) checkObject(defaults, "{ permits: 3 }")
      const semaphoreOf = (dlock: Service, options?: LockOptions) => dlock.semaphore(key, merged(defaults, options))
      return {
        withPermits: (permits, job, options) =>
          underLock(
            { operation: "withPermits", site: callSite(), job, contextOf, options },
            (dlock, body) => Effect.flatMap(semaphoreOf(dlock, options), (one) => one.withPermits(permits)(body))
          ),
        withPermitsIfAvailable: (permits, job, options) =>
          underLock(
            { operation: "withPermitsIfAvailable", site: callSite(), job, contextOf, options },
            (dlock, body) =>
              Effect.flatMap(semaphoreOf(dlock, options), (one) =>
                Effect.map(one.withPermitsIfAvailable(permits)(body), toAttempt))
          )
      }
    },
    readWriteLock: (key, defaults) => ({
      withRead: (job, options) =>
        underLock(
          { operation: "withRead", site: callSite(), job, contextOf, options },
          (dlock, body) =>
            Effect.flatMap(dlock.readWriteLock(key, merged(defaults, options)), (lock) => lock.withRead(body))
        ),
      withWrite: (job, options) =>
        underLock(
          { operation: "withWrite", site: callSite(), job, contextOf, options },
          (dlock, body) =>
            Effect.flatMap(dlock.readWriteLock(key, merged(defaults, options)), (lock) => lock.withWrite(body))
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
    metrics: async () => Effect.runSync(Prometheus.text),
    close: () => calls.close(),
    [asyncDispose]: () => calls.close()
  }
}

interface LockCall<L, Context, A> {
  readonly operation: string
  readonly site: CallSite | undefined
  readonly job: Job<Context, A>
  readonly contextOf: (lock: L, signal: AbortSignal) => Context
  readonly options: Pick<LockOptions, "signal"> | undefined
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
