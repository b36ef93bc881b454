/** Creates errors, and adds to the errors of a store what they mean for the caller. */
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { LockLostError } from "../../DlockError.js"
import { BackendError, LockAcquisitionError } from "../../DlockError.js"
import { messageOf } from "../diagnostics/foreignErrors.js"
import { stepsInARow, ttlIs } from "../util/evidence.js"
import { escaped } from "../util/listed.js"
import type { Answer, Failed, Holder } from "./store.js"

/** Creates an error without stack frames. It is returned as a value, so its stack would not help anyone. */
export const stacklessError = (message: string, cause?: Error): Error => {
  const error = cause === undefined ? new Error(message) : new Error(message, { cause })
  error.stack = `Error: ${message}`
  return error
}

/**
 * The cause of a call that was not sent because its token had left (R47, no retry after a leave). The server is not at
 * fault.
 */
export const givenUp: Error = stacklessError("the call was abandoned before Redis could run it")

/** The cause of a refusal by a store that is full. Its `reason` is that of other transient refusals. */
export class OutOfMemory extends Error {
  constructor({ cause, message }: Error) {
    super(message, cause === undefined ? {} : { cause })
    this.stack = `Error: ${message}`
  }
}

/**
 * Whether the store has refused to keep what a request carries, and may still accept one that only deletes. After any
 * other failure it takes no writes at all, as a former primary does, and the next attempt may reach one that does.
 */
export const refusesData = ({ cause, reason }: BackendError): boolean =>
  reason === "Refused" || cause instanceof OutOfMemory

export const notAcquired = (
  key: string,
  reason: LockAcquisitionError["reason"],
  waited: Duration.Duration,
  holder?: Holder | undefined
): LockAcquisitionError =>
  new LockAcquisitionError({
    key,
    reason,
    waited,
    ...(holder?.metadata ? { holder: holder.metadata } : {}),
    ...(holder ? { retryAfter: Duration.millis(holder.endsMillis) } : {}),
    ...(holder?.shutBy ? { shutBy: holder.shutBy } : {})
  })

export const ticketOver = ([{ key }]: NonEmptyReadonlyArray<LockAcquisitionError>): LockAcquisitionError =>
  notAcquired(key, "TicketOver", Duration.zero)

/** The cause of a call that has failed during a grace (R42, restart grace). */
class InGrace extends Error {
  constructor(readonly leftMillis: number) {
    super(
      `it has started or failed over, and grants no new locks for another ${Math.ceil(leftMillis / 1_000)} s ` +
        "(`graceAfterRestart`)"
    )
    this.stack = `Error: ${this.message}`
  }
}

export const inGrace = (leftMillis: number): BackendError =>
  new BackendError({
    operation: "acquire",
    reason: "RefusedForNow",
    outcome: "NotApplied",
    cause: new InGrace(leftMillis)
  })

export const graceLeftIn = (error: unknown): number | undefined =>
  error instanceof BackendError && error.cause instanceof InGrace ? error.cause.leftMillis : undefined

export const overLimit = (
  key: string,
  permits: number,
  requested: number,
  waited: Duration.Duration
): LockAcquisitionError => new LockAcquisitionError({ key, reason: "OverLimit", permits, requested, waited })

const backendError = (
  operation: string,
  reason: BackendError["reason"],
  outcome: BackendError["outcome"],
  message: string
) => new BackendError({ operation, reason, outcome, cause: stacklessError(message) })

export const closed = (operation = "acquire"): BackendError =>
  backendError(operation, "Unreachable", "NotApplied", "the Dlock layer is closed")

export const ttlTooShort = (ttlMillis: number, what: string, tookMillis: number, operation = "acquire"): BackendError =>
  backendError(
    operation,
    "Timeout",
    "Unknown",
    `\`ttl\` (${Duration.format(Duration.millis(ttlMillis))}) is shorter than ${what} ` +
      `(${
        Duration.format(Duration.millis(Math.round(tookMillis)))
      }), so each lease ends before it can be used. Use a longer \`ttl\``
  )

export const keepsExpiring = (
  key: string,
  ttlMillis: number,
  runs: number,
  lastReason: LockLostError["reason"]
): BackendError =>
  backendError(
    "acquire",
    "Timeout",
    "Unknown",
    `the lease on "${escaped(key)}" ran out in ${runs} runs of the job in a row. ` +
      (lastReason === "MaxHold"
        ? "The job takes longer than `maxHold`, so raise that limit or shorten the job"
        : `${ttlIs(ttlMillis)}. If the job blocks the event loop, use a \`ttl\` of at least twice its longest step. ` +
          stepsInARow)
  )

/** A copy of the error with some other fields. */
export const amend = (
  { cause, operation, outcome, reason }: BackendError,
  changes: Partial<Pick<BackendError, "cause" | "operation" | "outcome" | "reason">>
): BackendError => new BackendError({ operation, reason, outcome, cause, ...changes })

/** For a call of several steps. Its last step changed nothing, but an earlier one may have run. */
export const mayHaveRun = <E>(error: E): E | BackendError =>
  error instanceof BackendError && error.outcome === "NotApplied" ? amend(error, { outcome: "Unknown" }) : error

/** Adds to an error with an unknown outcome what that means for the caller. */
export const withConsequence = (consequence: string) => <E>(error: E): E | BackendError =>
  error instanceof BackendError && error.outcome === "Unknown"
    ? amend(error, { cause: stacklessError(`${messageOf(error.cause)}, so ${consequence}`) })
    : error

/** R50 (tickets): a ticket names one token. In a quorum, a lock can have a different token on each server. */
export const noTickets = (): BackendError =>
  backendError(
    "acquire",
    "Refused",
    "NotApplied",
    "a quorum cannot hand over a lock. Release it here, and acquire it there"
  )

export const queueEntryExpired = (ttlMillis: number): BackendError =>
  backendError(
    "refresh",
    "Timeout",
    "Unknown",
    `Redis was silent for so long that the place in the queue has expired (${ttlIs(ttlMillis)})`
  )

export const flightEntryExpired = (ttlMillis: number): BackendError =>
  backendError(
    "refreshFlights",
    "Timeout",
    "Unknown",
    `Redis was silent for so long that this caller's part in the flight has expired (${ttlIs(ttlMillis)})`
  )

/** The error of a failed store call. A defect becomes an error too, so that callers do not wait forever. */
export const ofCause = (cause: Cause.Cause<BackendError>, operation = "join"): BackendError =>
  Option.getOrElse(
    Cause.findErrorOption(cause),
    () => backendError(operation, "Unreachable", "Unknown", Cause.pretty(cause))
  )

export const isFailed = (answer: { readonly _tag: string } | undefined): answer is Failed => answer?._tag === "Failed"

/** Fails if the store could not process one of the items. */
export const failureOf = (answers: ReadonlyArray<Answer>): Effect.Effect<void, BackendError> => {
  const failed = answers.find(isFailed)
  return failed ? Effect.fail(failed.error) : Effect.void
}

/** The reason with which the signal of a promise job is aborted. */
export const maxRunExceeded = (kind: string): DOMException =>
  new DOMException(`The ${kind} must stop, because it exceeded \`maxRun\``, "TimeoutError")
