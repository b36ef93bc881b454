/**
 * Sends `forget` to a store, and repeats it in the background after a failure or an interruption (R92, repeated
 * forgets). A repeat spares the runs that have begun since the call, because they have read the new data.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { BackendError } from "../../DlockError.js"
import { logWarning, quoted } from "../diagnostics/log.js"
import type { FlightStore } from "../port/flightStore.js"
import type { RetryQueue } from "./retryQueue.js"

/** Each is sent again every few seconds, for as long as an outage lasts. */
const idsMax = 10_000

export interface Background {
  readonly retries: RetryQueue
  readonly fork: (effect: Effect.Effect<void>) => void
  now(): number
}

/** A missing permission, unlike an outage, does not pass. */
const isRefused = ({ reason }: BackendError): boolean => reason === "Refused"

const mayPass = (cause: Cause.Cause<BackendError>): boolean =>
  !Cause.hasDies(cause) && !Option.exists(Cause.findErrorOption(cause), isRefused)

export class Forgets {
  /** The local time of each id's latest call that the store has not confirmed, the oldest first. */
  private readonly pending = new Map<string, number>()
  private hasWarned = false

  constructor(private readonly store: Pick<FlightStore, "forget">, private readonly background: Background) {}

  readonly forget: FlightStore["forget"] = (id, calledAt) =>
    Effect.suspend(() => {
      const at = calledAt ?? this.background.now()
      return Effect.onError(this.store.forget(id, calledAt), (cause) =>
        Effect.sync(() => {
          if (mayPass(cause)) this.repeat(id, at)
        }))
    })

  /** The repeat for a later call does the work of the earlier ones. */
  repeat(id: string, calledAt: number): void {
    const { background, pending } = this
    const earlier = pending.get(id)
    if (pending.size === 0) this.hasWarned = false
    pending.delete(id)
    pending.set(id, Math.max(earlier ?? calledAt, calledAt))
    if (earlier !== undefined) return
    if (pending.size > idsMax) this.dropOldest()
    const onClose = () => this.warn(id, "the library has closed")
    // A closing layer interrupts a request that Redis does not answer.
    const attempt = Effect.onInterrupt(this.attempt(id), () => Effect.sync(onClose))
    background.retries.later({ attempt, until: Infinity, onGivenUp: onClose })
  }

  /** Its result is the most likely to have expired. */
  private dropOldest(): void {
    const [oldest = ""] = this.pending.keys()
    this.pending.delete(oldest)
    this.warn(oldest, `${idsMax} later ones are waiting for Redis`)
  }

  private attempt(id: string): Effect.Effect<void, BackendError> {
    return Effect.suspend(() => {
      const calledAt = this.pending.get(id)
      if (calledAt === undefined) return Effect.void
      const sent = Effect.catchIf(
        this.store.forget(id, calledAt),
        isRefused,
        () => Effect.sync(() => this.warn(id, "Redis has refused it"))
      )
      return Effect.flatMap(sent, () => {
        if (this.pending.get(id) !== calledAt) return this.attempt(id)
        this.pending.delete(id)
        return Effect.void
      })
    })
  }

  /** Once for each outage. */
  private warn(id: string, why: string): void {
    if (this.hasWarned) return
    this.hasWarned = true
    this.background.fork(logWarning(
      `A failed \`forget\` is not repeated, because ${why}: ${quoted([id])}. ` +
        "This id, and possibly further ones, can stay cached until `keep` ends"
    ))
  }
}
