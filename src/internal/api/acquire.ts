/**
 * Every way to acquire something: check the options, acquire, run an effect, and release.
 *
 * I2: nothing can interrupt a caller between the grant and the finalizer that releases the lease. Only this module
 * ensures that. An attempt that ends before the grant is released by the engine (I1).
 */
import * as Edition from "#edition"
import * as Arr from "effect/Array"
import type * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { identity } from "effect/Function"
import type * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import type { InvalidKeyError, LockAcquisitionError, LockLostError } from "../../DlockError.js"
import { BackendError, MultiLockError } from "../../DlockError.js"
import type * as Lock from "../../Lock.js"
import { defined } from "../assert.js"
import type { Engine, LeaseRequest, Restore } from "../lease/leaseEngine.js"
import type { LiveLease } from "../lease/leaseScheduler.js"
import * as Multi from "../lease/multi.js"
import * as Errors from "../port/errors.js"
import * as Key from "../port/key.js"
import type { Claim } from "../port/store.js"
import { maxBatch } from "../port/store.js"
import { metrics } from "../telemetry.js"
import { renameError, withErrorsNamed } from "./errorNames.js"
import { failWithLoss, guard } from "./guard.js"
import type { OwnedLease, Realm } from "./holds.js"
import * as Holds from "./holds.js"
import * as Options from "./options.js"
import * as Reentrancy from "./reentrancy.js"
import { notAvailable, publicOperation, refusalOf, withSpan } from "./spans.js"

/** What the functions of a service share. */
export interface Env {
  readonly engine: Engine
  /** The options of a call that sets none. */
  readonly defaults: Options.Decoded
  /** How long replicas can take to confirm a grant. */
  readonly confirmMillis?: number | undefined
  readonly realm: Realm
}

// ------------------------------------------------------------------------------------------------------------ requests

export interface CallRequest<E> extends LeaseRequest<E> {
  /** Whether to fail, instead of waiting, if the calling code already runs under the lock. */
  readonly failsReentrant: boolean
}

/**
 * Checks the arguments of a call when the call runs, and throws for an invalid option. An effect would take three more
 * steps of the runtime.
 */
export type MakeRequest<E, F = never> = () => Result.Result<CallRequest<E>, F>

export const requested = <E, F>(make: MakeRequest<E, F>): Effect.Effect<CallRequest<E>, F> =>
  Effect.suspend(() => Effect.fromResult(make()))

const decode = (env: Env, waits: boolean, options: Lock.Options | undefined) => {
  const { failsReentrant, terms, waitMillis } = options === undefined
    ? env.defaults
    : Options.decode(options, env.defaults.terms, env.confirmMillis)
  return waits && waitMillis > 0
    ? { terms, failsReentrant, waits: true, waitMillis }
    : { terms, failsReentrant, waits: false, waitMillis: Infinity }
}

const firstOf = (failed: Arr.NonEmptyReadonlyArray<LockAcquisitionError>): LockAcquisitionError => failed[0]

/** The request for a claim with a valid key. `mayWait` is false for operations that never wait. */
export const requestFor = (
  env: Env,
  claim: Claim,
  options: Lock.Options | undefined,
  mayWait: boolean
): ReturnType<MakeRequest<LockAcquisitionError>> => {
  const { failsReentrant, terms, waitMillis, waits } = decode(env, mayWait, options)
  // A spread would be slower: V8 takes a microsecond for each field that it adds.
  return Result.succeed({ claims: [claim], terms, failsReentrant, waits, waitMillis, refuse: firstOf })
}

/** The request for one key. */
export const requestOf = (
  env: Env,
  claim: Claim,
  options: Lock.Options | undefined,
  mayWait: boolean
): MakeRequest<LockAcquisitionError, InvalidKeyError> =>
() => {
  const key = Key.validate(claim.key)
  return Result.isFailure(key) ? Result.fail(key.failure) : requestFor(env, claim, options, mayWait)
}

export type Keys = string | ReadonlyArray<string>

/** The request for several keys. Each occurs once, in the order that all processes share (R20). */
export const multiRequestOf = (
  env: Env,
  given: ReadonlyArray<Keys>,
  options: Lock.Options | undefined,
  mayWait: boolean
): MakeRequest<MultiLockError, InvalidKeyError> =>
() => {
  const different = new Set<string>()
  // `flat` would take longer than all other checks.
  for (const some of given) {
    for (const one of Arr.ensure(some)) {
      const key = Key.validate(one)
      if (Result.isFailure(key)) return Result.fail(key.failure)
      different.add(key.success)
    }
  }
  if (different.size === 0 || different.size > maxBatch) {
    throw new TypeError(`effect-dlock: \`keys\` must be 1 to ${maxBatch} different keys, not ${different.size}`)
  }
  const keys = Array.from(different)
  const { failsReentrant, terms, waitMillis, waits } = decode(env, mayWait, options)
  return Result.succeed({
    terms,
    failsReentrant,
    waits,
    waitMillis,
    claims: Key.inOrder(keys).map((key) => ({ kind: "lock", key, permits: 1, limit: 1 })),
    refuse: (failed) => new MultiLockError({ keys, failed })
  })
}

// ----------------------------------------------------------------------------------------------------------- acquiring

/**
 * Acquires a lease for the fiber, then runs `use` uninterruptibly. A call that may wait is checked for re-entrancy
 * first. Its failures pass through `explain`, and it throws for an invalid option.
 */
const acquire = <E, G, A, F, R>(
  fiber: Edition.AnyFiber,
  env: Env,
  makeRequest: MakeRequest<E, G>,
  use: (owned: OwnedLease, restore: Restore) => Effect.Effect<A, F, R>,
  explain: <A, E, R>(failure: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R> = identity
): Effect.Effect<A, E | F | G | BackendError, R> => {
  const made = makeRequest()
  if (Result.isFailure(made)) return explain(Effect.fail(made.failure))
  const request = made.success
  const { scheduler } = env.engine
  const acquired = Effect.uninterruptibleMask((restore) => {
    const startedAt = scheduler.now()
    const outcomes = metrics().acquired[defined(request.claims[0], "a request has a claim").kind]
    const traced = Edition.isTraced(fiber)
      ? acquireInSpan(env.engine, request, restore, startedAt)
      : Multi.acquire(env.engine, request, restore, startedAt)
    return Effect.matchCauseEffect(traced, {
      onFailure: (cause) => {
        outcomes[outcomeOf(cause)](1)
        return explain(Effect.failCause(cause))
      },
      onSuccess: (lease) => {
        outcomes.Acquired(1)
        metrics().waited(secondsWaited(lease, startedAt))
        return use({ env, lease }, restore)
      }
    })
  })
  const reentrant = request.waits ? reentrancyOf(fiber, env, request, acquired) : undefined
  return reentrant === undefined ? acquired : explain(reentrant)
}

const acquireInSpan = <E>(
  engine: Engine,
  request: CallRequest<E>,
  restore: Restore,
  startedAt: number
): Effect.Effect<LiveLease, E | BackendError> => {
  let granted: LiveLease | undefined
  const acquired = Effect.suspend(() => Multi.acquire(engine, request, restore, startedAt))
  const traced = withSpan(acquired, "Dlock.wait", {}, (lease) => {
    granted = lease
    return { "dlock.waited": secondsWaited(lease, startedAt), ...fenceOf(lease) }
  })
  // I2: the tracer can throw after the grant.
  return Effect.onError(traced, () => Effect.sync(() => granted && engine.leave(granted)))
}

/** Fails before it sends anything, if the call would wait for a lock that its own code holds. */
export const unlessReentrant = <A, E, R, F>(
  env: Env,
  request: CallRequest<F>,
  waiting: Effect.Effect<A, E, R>
): Effect.Effect<A, E | F, R> => Effect.withFiber((fiber) => reentrancyOf(fiber, env, request, waiting) ?? waiting)

/** The refusal of such a call. Undefined for any other call. */
const reentrancyOf = <A, E, R, F>(
  fiber: Edition.AnyFiber,
  { realm }: Env,
  request: CallRequest<F>,
  waiting: Effect.Effect<A, E, R>
): Effect.Effect<A, E | F, R> | undefined => {
  const found = request.failsReentrant ? Reentrancy.find(fiber, realm, request.claims) : undefined
  if (found === undefined) return undefined
  const { claim, jobs } = found
  const refused = Effect.suspend(() => {
    metrics().acquired[claim.kind].Reentrant(1)
    return Effect.fail(request.refuse([Errors.notAcquired(claim.key, "Reentrant", Duration.zero)]))
  })
  // A shared job continues for callers in other processes after those in this one have left.
  return jobs.length === 0 ? refused : Effect.flatMap(
    Effect.forEach(jobs, ({ hasFollowers }) => hasFollowers()),
    (hasFollowers): Effect.Effect<A, E | F, R> => hasFollowers.includes(true) ? waiting : refused
  )
}

/** The label `outcome` of `dlock_acquire_total` for a call that failed. */
export const outcomeOf = (
  cause: Cause.Cause<unknown>
): "BackendError" | "Interrupted" | LockAcquisitionError["reason"] => {
  const [error] = Edition.errorsIn(cause)
  return error === undefined ? "Interrupted" : refusalOf(error) ?? "BackendError"
}

const secondsWaited = ({ requestedAt, state }: LiveLease, startedAt: number): number =>
  ((state._tag === "Held" ? state.deliveredAt : requestedAt) - startedAt) / 1000

const fenceOf = ({ state }: LiveLease) => ({
  "dlock.fencing_token": state._tag === "Held" ? state.fences[0] : undefined
})

/** The class of the handle that the caller gets. */
export type HandleClass<L> = new(owned: OwnedLease) => L

/** Acquires, and releases when the scope closes. */
export const scoped = <E, F, L>(
  env: Env,
  request: MakeRequest<E, F>,
  Handle: HandleClass<L>
): Effect.Effect<L, E | F | BackendError, Scope.Scope> =>
  Effect.withFiber((fiber) => acquire(fiber, env, request, addingToScope(fiber, Handle)))

/**
 * A public operation that acquires something for the scope. Without a tracer it does what `span` does, but only after
 * a failure, so a free lock takes fewer steps of the runtime.
 */
export const scopedCall = <E, F, L>(
  env: Env,
  operation: string,
  key: unknown,
  request: MakeRequest<E, F>,
  Handle: HandleClass<L>
): Effect.Effect<L, E | F | BackendError, Scope.Scope> =>
  Effect.withFiber((fiber) => {
    if (Edition.isTraced(fiber)) return publicOperation(operation, key)(scoped(env, request, Handle))
    const explain = withErrorsNamed(operation)
    try {
      return acquire(fiber, env, request, addingToScope(fiber, Handle), explain)
    } catch (defect) {
      return explain(Effect.die(defect))
    }
  })

/** Throws before anything is acquired if the fiber has no scope (I2). */
const addingToScope = <L>(fiber: Edition.AnyFiber, Handle: HandleClass<L>) => {
  const scope = Context.getUnsafe(Edition.contextOf(fiber), Scope.Scope)
  return (owned: OwnedLease): Effect.Effect<L, never, Scope.Scope> => {
    const handle = new Handle(owned)
    const hold = Holds.add(fiber, owned, scope)
    return Effect.as(Effect.andThen(releaseWith(scope, hold), Holds.announce(fiber, hold)), handle)
  }
}

/** Effect cannot remove a finalizer from a scope, but a forked scope leaves its parent when it closes. */
const releaseWith = (scope: Scope.Scope, hold: Holds.Hold): Effect.Effect<void> =>
  Effect.flatMap(Scope.fork(scope), (own) => {
    let hasLeft = false
    hold.owned.leaveScope = Effect.suspend(() => {
      hasLeft = true
      return Scope.close(own, Exit.void)
    })
    // Effect 3 interrupts the finalizers of a scope whose closing is interrupted.
    return Scope.addFinalizer(
      own,
      Effect.uninterruptibleMask(() => {
        Holds.remove(hold)
        return hasLeft ? Effect.void : releaseOrLog(hold.owned)
      })
    )
  })

/** Acquires, runs the body under the lease, and releases. */
export const guarded = <L, A, E, R, F, G>(
  env: Env,
  request: MakeRequest<F, G>,
  body: Lock.Body<L, A, E, R>,
  Handle: HandleClass<L>
): Effect.Effect<A, E | F | G | BackendError | LockLostError, R> =>
  Effect.withFiber((fiber) =>
    acquire(fiber, env, request, (owned, restore) => {
      const guarded = restore(guard(owned, effectOf(body, () => new Handle(owned))))
      const held = Edition.isTraced(fiber) ? withSpan(guarded, "Dlock.hold", fenceOf(owned.lease)) : guarded
      return Effect.flatMap(Effect.exit(held), (exit) => releaseAfter(owned, exit))
    })
  )

/** Like `guarded`, for a request that does not wait. Returns `None` if the lock is held. */
export const guardedIfAvailable = <L, A, E, R, F, G>(
  env: Env,
  request: MakeRequest<F, G>,
  body: Lock.Body<L, A, E, R>,
  Handle: HandleClass<L>
): Effect.Effect<Option.Option<A>, E | G | BackendError | LockLostError, R> => {
  const trying = () => Result.map(request(), (made) => ({ ...made, refuse: (): typeof notAvailable => notAvailable }))
  return Effect.asSome(guarded(env, trying, body, Handle)).pipe(
    // SAFETY: no other code can fail with this value.
    Effect.catchIf((error): error is typeof notAvailable => error === notAvailable, () => Effect.succeedNone)
  )
}

/**
 * Repeats a call that found the key held, on the schedule of the layer. Other errors need other remedies. The schedule
 * gets the first held key of several. Repeating is a form of waiting, so it checks for re-entrancy.
 */
export const retrying = <A, E, R>(
  env: Env,
  request: CallRequest<E>,
  acquire: Effect.Effect<A, E | BackendError, R>,
  schedule: Schedule.Schedule<unknown, LockAcquisitionError>,
  first: (error: E) => LockAcquisitionError
): Effect.Effect<A, E | BackendError, R> =>
  unlessReentrant(
    env,
    request,
    Effect.suspend(() => {
      let refused: E | undefined
      const attempt = acquire.pipe(
        Effect.map((a): Effect.Effect<A, BackendError> => Effect.succeed(a)),
        Effect.catch((error): Effect.Effect<Effect.Effect<A, BackendError>, LockAcquisitionError> => {
          if (error instanceof BackendError) return Effect.succeed(Effect.fail(error))
          refused = error
          return Effect.fail(first(error))
        })
      )
      return Effect.retry(attempt, schedule).pipe(
        // SAFETY: the last attempt failed, so it has set `refused`.
        Effect.mapError(() => refused as E),
        Effect.flatten
      )
    })
  )

// ---------------------------------------------------------------------------------------------- while the lock is held

export const effectOf = <L, A, E, R>(body: Lock.Body<L, A, E, R>, handle: () => L): Effect.Effect<A, E, R> =>
  Effect.isEffect(body) ? body : Effect.suspend(() => body(handle()))

// ----------------------------------------------------------------------------------------------------------- releasing

/** R45: if the release shows that the lease was lost before, the call fails, even if its effect succeeded. */
const releaseAfter = <A, E>(
  { env: { engine }, lease }: OwnedLease,
  exit: Exit.Exit<A, E>
): Effect.Effect<A, E | LockLostError> =>
  // `guard` has failed with a loss that was known before.
  lease.state._tag !== "Held" ?
    exit :
    engine.releaseNow<A, E | LockLostError>(
      lease,
      exit,
      (error) => error._tag === "BackendError" ? Effect.andThen(logUnconfirmed(error), exit) : failWithLoss(exit, error)
    )

/** Logs a release that Redis has not confirmed. The engine repeats it, and the lease expires anyway. */
const logUnconfirmed = (error: BackendError): Effect.Effect<void> => {
  metrics().releaseFailures(1)
  return logWarning("A lock was not released at once; trying again in the background", renameError(error, "release"))
}

/** Releases at the end of a scope, which cannot fail. Run the result at once. */
export const releaseOrLog = ({ env: { engine }, lease }: OwnedLease): Effect.Effect<void> =>
  engine.releaseNow(lease, Effect.void, logFailedRelease)

const logFailedRelease = (error: BackendError | LockLostError): Effect.Effect<void> =>
  error._tag === "BackendError" ? logUnconfirmed(error) : logWarning("A lock was lost before its scope closed", error)

const logWarning = (what: string, error: BackendError | LockLostError): Effect.Effect<void> =>
  Effect.annotateLogs(Effect.logWarning(what, error), { package: "effect-dlock" })
