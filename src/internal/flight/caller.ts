/** A call that waits for the outcome of a flight, as the engine sees it. */
import * as Edition from "#edition"
import * as Deferred from "effect/Deferred"
import * as Exit from "effect/Exit"
import type { BackendError } from "../../DlockError.js"
import type { Freshness } from "../port/flightStore.js"
import type { JobResult } from "./flightMachine.js"

export interface Caller {
  readonly id: string
  readonly terms: CallerTerms
  /** Local time. */
  readonly arrivedAt: number
  /** Later calls have higher numbers. */
  readonly number: number
  readonly startJob: (hooks: JobHooks) => Edition.AnyFiber
  readonly role?: Role
}

/** The options of a call. Calls with the same options can share the object. */
export interface CallerTerms extends Freshness {
  readonly ttlMillis: number
  readonly retentionMillis: number
  /** Whether to run the job for this process alone if the store is down. Otherwise the call waits for the store. */
  readonly runsAlone: boolean
}

export interface JobHooks {
  readonly onStart: OnStart
  /** Gets the result before the fiber ends. The exit of the fiber would lose it to a late interruption. */
  readonly onResult: (result: JobResult) => void
}

/** Gets the fiber of a job before its first step. That step can call the engine, which must know the job by then. */
export type OnStart = (job: Edition.AnyFiber) => void

/** Whether a call of `push` leads, and so completes the outcome itself. */
export interface Role {
  /** Does not change once it is set. */
  is: "leads" | "follows" | undefined
  readonly assigned: Deferred.Deferred<"leads" | "follows", BackendError>
}

/** Sets the role of a `push`, unless it is set. */
export const assign = (role: Role | undefined, is: "leads" | "follows"): void => {
  if (role === undefined || role.is !== undefined) return
  role.is = is
  Edition.callIsolatingThrows((exit) => Deferred.doneUnsafe(role.assigned, exit), Exit.succeed(is))
}

/**
 * R55 (read your writes): whether a call would rather fail than get an outcome that may have been forgotten. Calls that
 * use no cache, or that run without the store, get the outcome of their own process's job while the store is down.
 */
export const needsClearance = ({ keepMillis, runsAlone }: CallerTerms): boolean => keepMillis > 0 && !runsAlone

/**
 * Whether the caller can have the outcome of this process's job, even if that was forgotten. A push that has its role
 * has been promised that outcome.
 */
export const isCleared = ({ number, role }: Caller, clearedCalls: number): boolean =>
  number <= clearedCalls || role?.is !== undefined
