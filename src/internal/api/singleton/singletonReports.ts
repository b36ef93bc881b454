/** Tells operators about failures of a singleton that would otherwise leave a key without a leader, unnoticed. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type { BackendError, LockAcquisitionError } from "../../../DlockError.js"
import { logWarning, quoted } from "../../diagnostics/log.js"
import { metrics } from "../../diagnostics/telemetry.js"
import type { Engine } from "../../lease/leaseEngine.js"

/**
 * Whether `singleton` counts this failure of its effect as that of a leader. With `wait` or `hold` it is a scheduled job
 * or a rate limit, whose failures are its caller's business. On Effect 3, a failure of concurrent work also holds the
 * interruptions of its siblings.
 */
export const isLeaderFailure = (waitsForever: boolean, holdMillis: number, cause: Cause.Cause<unknown>): boolean =>
  waitsForever && holdMillis === 0 && !Cause.hasInterruptsOnly(cause)

/** A failover is over by then. */
const warnAfterMillis = 10_000

/** A refusal this long after the last one belongs to another outage. */
const outageGapMillis = 60_000

/** Reports the errors after which a standby tries again. A lost connection has its own line in the log. */
export const reportRetries = (engine: Engine, key: string) => {
  let [warnAt, refusedAt] = [Infinity, -Infinity]
  return (error: LockAcquisitionError | BackendError): Effect.Effect<void> => {
    if (error._tag !== "BackendError" || error.reason === "Refused" || engine.closed) return Effect.void
    metrics().singletonRetries[error.reason](1)
    if (error.reason === "Unreachable" || error.reason === "Timeout") return Effect.void
    const now = engine.scheduler.now()
    if (now > refusedAt + outageGapMillis) warnAt = now + warnAfterMillis
    refusedAt = now
    if (now < warnAt) return Effect.void
    warnAt = Infinity
    const subject = "A singleton cannot lead while Redis refuses it, and keeps trying"
    return engine.logLimit.logOrGather(subject, [key], logWarning(`${subject}: ${quoted([key])}`, error))
  }
}
