/** Keeps a key unavailable after its release: for `hold` of a singleton, for a ticket, and for an abandoned handle. */
import * as Effect from "effect/Effect"
import type { BackendError, LockLostError } from "../../DlockError.js"
import * as Errors from "../port/errors.js"
import { abandonedMillisMax } from "../timing/limits.js"
import type { Engine } from "./leaseEngine.js"
import type { LiveLease } from "./leaseScheduler.js"

/**
 * Has the store reserve the keys for `millis` from now, even if the lease is released earlier or this process dies. The
 * lease must last that long for it, so it may be extended.
 */
export const reserveFor = (
  engine: Engine,
  lease: LiveLease,
  millis: number
): Effect.Effect<void, LockLostError | BackendError> =>
  Effect.flatMap(engine.remaining(lease), (left) => {
    const at = engine.scheduler.now() + millis
    const extended = left < millis ? engine.extend(lease, millis) : Effect.void
    return Effect.flatMap(extended, () => {
      engine.scheduler.apply(lease, { _tag: "Reserved", at })
      return Effect.asVoid(engine.remaining(lease))
    })
  })

/**
 * R50 (tickets): releases the lease and reserves its key for a whole ttl, until another process adopts the token. If
 * the key cannot be reserved, the lease stays held. If the release fails, there is no ticket, so the reservation ends
 * too.
 */
export const releaseForTicket = (
  engine: Engine,
  lease: LiveLease
): Effect.Effect<void, LockLostError | BackendError> => {
  if (engine.store.refusesTickets) return Effect.fail(Errors.noTickets())
  const reserved = reserveFor(engine, lease, lease.terms.ttlMillis)
  const released = Effect.mapError(engine.release(lease), (error) => {
    if (error._tag === "LockLostError") return error
    engine.leaves.endReservation(lease.token)
    return Errors.withConsequence("the lock is released, and there is no ticket")(error)
  })
  return Effect.andThen(Effect.mapError(reserved, Errors.withConsequence("the lock is still held")), released)
}

/**
 * Ends a lease whose work may still run, and reserves its key to give that work time. If the store does not confirm
 * that time, the lease is left to expire like that of a dead process, because a leave would cancel its delay.
 */
export const abandon = (engine: Engine, lease: LiveLease): Effect.Effect<void> =>
  Effect.suspend(() => {
    const { scheduler } = engine
    if (!scheduler.isHeld(lease)) return Effect.void
    const millis = Math.min(lease.terms.ttlMillis, abandonedMillisMax) + lease.terms.delayMillis
    return Effect.match(engine.sendExtension([lease], millis), {
      onSuccess: () => scheduler.apply(lease, { _tag: "Abandoned", reservedUntil: scheduler.now() + millis }),
      onFailure: () => scheduler.apply(lease, { _tag: "Abandoned", reservedUntil: undefined })
    })
  })
