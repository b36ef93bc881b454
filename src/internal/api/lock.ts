/** Locks on one key and on several: the functions of the service, and the handles that they return. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as Inspectable from "effect/Inspectable"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import type * as Schedule from "effect/Schedule"
import type * as Dlock from "../../Dlock.js"
import type { BackendError, InvalidKeyError, LockAcquisitionError, MultiLockError } from "../../DlockError.js"
import { LockLostError } from "../../DlockError.js"
import type * as Lock from "../../Lock.js"
import type { Ticket } from "../../Ticket.js"
import { defined } from "../assert.js"
import type { Engine } from "../lease/leaseEngine.js"
import { releaseForTicket } from "../lease/leaseEngine.js"
import { fenceOf } from "../lease/leaseMachine.js"
import type { LiveLease } from "../lease/leaseScheduler.js"
import * as Errors from "../port/errors.js"
import * as Key from "../port/key.js"
import type { Claim } from "../port/store.js"
import type { Env, HandleClass, MakeRequest } from "./acquire.js"
import {
  guarded,
  guardedIfAvailable,
  multiRequestOf,
  requested,
  requestOf,
  retrying,
  scoped,
  scopedCall
} from "./acquire.js"
import { atCallSite, callSite } from "./callSite.js"
import type { CallSite } from "./callSite.js"
import { withErrorsNamed } from "./errorNames.js"
import { guard } from "./guard.js"
import type { OwnedLease } from "./holds.js"
import * as Holds from "./holds.js"
import { finiteMillis } from "./options.js"
import { publicOperation } from "./spans.js"

export const make = (
  env: Env,
  retry: Schedule.Schedule<unknown, LockAcquisitionError> | undefined
): Pick<
  Dlock.Service,
  | "tryLock"
  | "once"
  | "lock"
  | "withLock"
  | "withLockIfAvailable"
  | "multi"
  | "withMulti"
  | "adopt"
  | "current"
  | "assertHeld"
> => {
  /** Does not wait, but repeats the call by the schedule of the layer. */
  const attempt = <E, L extends Handle>(
    operation: string,
    key: unknown,
    request: MakeRequest<E, InvalidKeyError>,
    Handle: HandleClass<L>,
    first: (error: E) => LockAcquisitionError
  ) =>
    retry === undefined
      ? scopedCall(env, operation, key, request, Handle)
      : Effect.flatMap(requested(request), (made) =>
        retrying(env, made, scoped(env, () => Result.succeed(made), Handle), retry, first)).pipe(
          publicOperation(operation, key)
        )

  const tryLock = (operation: string) => (key: string, options: Lock.Options | undefined) =>
    attempt(operation, key, requestOf(env, claimOf(key), options, false), LockImpl, identity)

  return {
    tryLock: tryLock("tryLock"),
    once: tryLock("once"),
    lock: (key, options) => scopedCall(env, "lock", key, requestOf(env, claimOf(key), options, true), LockImpl),
    withLock: (body, key, options) =>
      publicOperation("withLock", key)(guarded(env, requestOf(env, claimOf(key), options, true), body, LockImpl)),
    withLockIfAvailable: (body, key, options) =>
      guardedIfAvailable(env, requestOf(env, claimOf(key), options, false), body, LockImpl).pipe(
        publicOperation("withLockIfAvailable", key)
      ),
    multi: (keys) => attempt("multi", keys, multiRequestOf(env, keys, undefined, false), MultiLockImpl, firstOf),
    withMulti: (body, keys, options) =>
      publicOperation("withMulti", keys)(guarded(env, multiRequestOf(env, [keys], options, true), body, MultiLockImpl)),
    adopt: (ticket, options) => adopt(env, ticket, options).pipe(publicOperation("adopt", ticket.key)),
    current: (key) => current(env, key),
    assertHeld: (key) => assertHeld(env, key)
  }
}

const firstOf = ({ failed }: MultiLockError): LockAcquisitionError => failed[0]

const claimOf = (key: string): Claim => ({ kind: "lock", key, permits: 1, limit: 1 })

/** Acquires a lock that another process has handed over (R50). */
export const adopt = (env: Env, { key, kind, token }: Ticket, options: Lock.Options | undefined) =>
  Effect.flatMap(requested(requestOf(env, { kind, key, permits: 1, limit: 1 }, options, false)), (request) => {
    const refuse = () => Errors.notAcquired(key, "TicketOver", Duration.zero)
    const adopted = scoped(env, () => Result.succeed({ ...request, adopts: Redacted.value(token), refuse }), LockImpl)
    return Effect.mapError(adopted, Errors.withConsequence("the ticket may be used up"))
  })

export const current = (env: Env, key: string): Effect.Effect<Option.Option<Lock.Lock>, InvalidKeyError> =>
  Effect.flatMap(Effect.fromResult(Key.validate(key)), (key) =>
    Effect.withFiber((fiber) => {
      const found = Holds.aroundOrInScope(fiber, env.realm, claimOf(key))
      if (found === undefined) return Effect.succeedNone
      const { env: { engine }, lease } = found.owned
      if (!engine.scheduler.isHeld(lease)) return Effect.succeedNone
      const at = lease.claims.findIndex((claim) => claim.key === key)
      return Effect.succeedSome(new LockImpl(found.owned, at))
    }))

export const assertHeld = (env: Env, key: string): Effect.Effect<void, LockLostError | InvalidKeyError> =>
  Effect.flatMap(
    current(env, key),
    Option.match({
      onNone: () => Effect.fail(new LockLostError({ keys: [key], reason: "NotHeld", fencingToken: 0 })),
      onSome: (lock) => lock.check
    })
  )

/** What a caller holds. It gives access to the lease through its engine. */
export abstract class Handle extends Inspectable.Class implements Lock.Lease {
  // Private at run time too, because a printed lock must not show the tokens of other locks (R19).
  readonly #owned: OwnedLease

  constructor(owned: OwnedLease) {
    super()
    this.#owned = owned
  }

  static ownedBy(handle: Handle): OwnedLease {
    return handle.#owned
  }

  get #engine(): Engine {
    return this.#owned.env.engine
  }

  get #lease(): LiveLease {
    return this.#owned.lease
  }

  get remaining(): Effect.Effect<Duration.Duration> {
    return Effect.match(this.#engine.remaining(this.#lease), {
      onFailure: () => Duration.zero,
      onSuccess: Duration.millis
    })
  }

  // These are getters, so that a lock has no closures of its own, can be destructured, and knows where it is called.
  get release(): Effect.Effect<void, LockLostError | BackendError> {
    return operationOf("release", callSite(), this.ending((engine, lease) => engine.release(lease)))
  }

  protected ending(
    end: (engine: Engine, lease: LiveLease) => Effect.Effect<void, LockLostError | BackendError>
  ): Effect.Effect<void, LockLostError | BackendError> {
    const ended = Effect.suspend(() => end(this.#engine, this.#lease))
    // A lease that is still held needs the finalizer of its scope.
    const left = Effect.suspend(() => this.#lease.state._tag === "Ended" && this.#owned.leaveScope || Effect.void)
    return Effect.uninterruptible(Effect.ensuring(ended, left))
  }

  get check(): Effect.Effect<void, LockLostError> {
    return operationOf("check", callSite(), Effect.asVoid(this.#engine.remaining(this.#lease)))
  }

  get lost(): Effect.Effect<never, LockLostError> {
    return operationOf("lost", callSite(), this.#engine.lost(this.#lease))
  }

  get extend() {
    const site = callSite()
    return (ttl?: Duration.Input): Effect.Effect<void, LockLostError | BackendError> => {
      const extended = Effect.suspend(() => {
        if (ttl === undefined) return this.#engine.extend(this.#lease, this.#lease.terms.ttlMillis)
        return this.#engine.extend(this.#lease, finiteMillis("ttl", ttl))
      })
      return operationOf("extend", site, extended)
    }
  }

  get guard() {
    const site = callSite()
    return <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E | LockLostError, R> =>
      operationOf("guard", site, guard(this.#owned, effect))
  }
}

/** Runs an operation of a handle, with errors that have its name and its call site. */
export const operationOf = <A, E, R>(
  operation: string,
  site: CallSite | undefined,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => atCallSite(`lock.${operation}`, site)(withErrorsNamed(operation)(effect))

export class LockImpl extends Handle implements Lock.Lock {
  readonly fencingToken: number
  readonly key: string

  /** `at` is the index of the key in a lease on several keys. */
  constructor(owned: OwnedLease, at = 0) {
    super(owned)
    const { lease } = owned
    this.fencingToken = fenceOf(lease.state, at)
    this.key = defined(lease.claims[at], "a lock has its claim").key
  }

  get token(): string {
    return Handle.ownedBy(this).lease.token
  }

  get handOver(): Effect.Effect<Ticket, LockLostError | BackendError> {
    const { claims, parts, token } = Handle.ownedBy(this).lease
    const [claim] = claims
    const passedOn = claim === undefined || parts !== undefined || claims.length > 1
      ? Effect.die(new TypeError("effect-dlock: a lock on several keys cannot be handed over. Lock each key by itself"))
      : Effect.as(this.ending(releaseForTicket), {
        kind: claim.kind,
        key: claim.key,
        token: Redacted.make(token)
      })
    return operationOf("handOver", callSite(), passedOn)
  }

  toJSON(): unknown {
    return { _id: "effect-dlock/Lock", key: this.key, fencingToken: this.fencingToken }
  }
}

export class MultiLockImpl extends Handle implements Lock.MultiLock {
  readonly fencingTokens = new Map<string, number>()

  constructor(owned: OwnedLease) {
    super(owned)
    const { lease } = owned
    lease.claims.forEach(({ key }, i) => this.fencingTokens.set(key, fenceOf(lease.state, i)))
  }

  get keys(): ReadonlyArray<string> {
    return Array.from(this.fencingTokens.keys())
  }

  toJSON(): unknown {
    return { _id: "effect-dlock/MultiLock", fencingTokens: Object.fromEntries(this.fencingTokens) }
  }
}
