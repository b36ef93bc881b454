/** A read-write lock is a semaphore with a great many permits. A reader takes one, and a writer takes all. */
import * as Effect from "effect/Effect"
import * as Inspectable from "effect/Inspectable"
import type { BackendError, InvalidKeyError, LockAcquisitionError, LockLostError } from "../../DlockError.js"
import type * as Lock from "../../Lock.js"
import type * as ReadWriteLock from "../../ReadWriteLock.js"
import * as Key from "../port/key.js"
import type { Env, MakeRequest } from "./acquire.js"
import { guarded, requestFor } from "./acquire.js"
import { LockImpl, operationOf, scopedCall } from "./lock.js"
import { permitsMax } from "./options.js"
import { atCallSite, callSite, span } from "./publicCall.js"
import type { OwnedLease } from "./reentrancy.js"

export const make = (
  env: Env,
  key: string,
  options: Lock.Options | undefined
): Effect.Effect<ReadWriteLock.ReadWriteLock, InvalidKeyError> =>
  Effect.map(Effect.fromResult(Key.validate(key)), (key) => new ReadWriteLockImpl(env, key, options))

// These are getters, because a getter runs where the user calls.
class ReadWriteLockImpl extends Inspectable.Class implements ReadWriteLock.ReadWriteLock {
  // Private at run time too, because a printed lock must not show the tokens of other locks (R19).
  readonly #env: Env
  readonly #toRead: MakeRequest<LockAcquisitionError>
  readonly #toWrite: MakeRequest<LockAcquisitionError>

  constructor(env: Env, readonly key: string, options: Lock.Options | undefined) {
    super()
    const request = (permits: number) => () =>
      requestFor(env, { kind: "readWriteLock", key, permits, limit: permitsMax }, options, true)
    this.#env = env
    this.#toRead = request(1)
    this.#toWrite = request(permitsMax)
  }

  toJSON(): unknown {
    return { _id: "effect-dlock/ReadWriteLock", key: this.key }
  }

  get read(): ReadWriteLock.ReadWriteLock["read"] {
    return scopedCall(this.#env, "readWriteLock.read", this.key, this.#toRead, LockImpl).pipe(
      atCallSite("readWriteLock.read", callSite())
    )
  }

  get write(): ReadWriteLock.ReadWriteLock["write"] {
    return scopedCall(this.#env, "readWriteLock.write", this.key, this.#toWrite, WriteLockImpl).pipe(
      atCallSite("readWriteLock.write", callSite())
    )
  }

  get withRead(): ReadWriteLock.ReadWriteLock["withRead"] {
    const site = callSite()
    return (body) =>
      guarded(this.#env, this.#toRead, body, LockImpl).pipe(
        span("readWriteLock.withRead", this.key),
        atCallSite("readWriteLock.withRead", site)
      )
  }

  get withWrite(): ReadWriteLock.ReadWriteLock["withWrite"] {
    const site = callSite()
    return (body) =>
      guarded(this.#env, this.#toWrite, body, WriteLockImpl).pipe(
        span("readWriteLock.withWrite", this.key),
        atCallSite("readWriteLock.withWrite", site)
      )
  }
}

class WriteLockImpl extends LockImpl implements ReadWriteLock.WriteLock {
  readonly #lowered: Effect.Effect<void, LockLostError | BackendError>

  constructor(owned: OwnedLease, removeFinalizer?: () => void) {
    super(owned, removeFinalizer)
    this.#lowered = Effect.suspend(() => {
      owned.isLowered = true
      return owned.env.engine.lower(owned.lease, 1)
    })
  }

  get downgrade(): Effect.Effect<void, LockLostError | BackendError> {
    return operationOf("downgrade", callSite(), this.#lowered)
  }
}
