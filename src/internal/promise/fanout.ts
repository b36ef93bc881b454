/** `fanout` for promises: runs the shared job, and carries its exception to the callers that did not run it. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import { LockAcquisitionError, MultiLockError } from "../../DlockError.js"
import type { FanoutContext, FanoutOptions, Job } from "../../DlockPromise.js"
import type { CallSite } from "../api/callSite.js"
import { TrackWork } from "../api/fanout.js"
import { synchronous } from "../api/options.js"
import * as Reentrancy from "../api/reentrancy.js"
import { withDlock } from "../api/tag.js"
import { Thrown } from "../foreignErrors.js"
import type { Calls } from "./calls.js"
import { awaitJob, bindJob } from "./jobs.js"

export const fanout = <A>(
  calls: Calls,
  site: CallSite | undefined,
  id: string,
  job: Job<FanoutContext, A>,
  options: FanoutOptions<A> | undefined
): Promise<A> =>
  calls.run({ operation: "fanout", signal: options?.signal, onClose: "finish" }, () => {
    const start = bindJob("fanout", job)
    let ownException: Thrown | undefined
    const shared = Effect.withFiber<A, Thrown>((fiber) =>
      awaitJob(
        // The job belongs to all of its callers, so it does not run inside the locks of this one.
        (signal) => start({ signal }, [], { ...Reentrancy.enclosureOfJob(fiber), owner: calls, hasSettled: false }),
        Effect.void
      )
    ).pipe(Effect.mapError((thrown) => {
      ownException = thrown
      return toShared(thrown.error)
    }))
    const keep = options?.keep
    if (typeof keep === "function") synchronous("keep", keep)
    const keepOf = typeof keep === "function"
      ? (exit: Exit.Exit<A, unknown>) => Exit.isSuccess(exit) ? keep(exit.value) : undefined
      : keep
    return withDlock("fanout", site, (dlock) => dlock.fanout(id, shared, { ...options, keep: keepOf })).pipe(
      Effect.provideService(TrackWork, () => calls.delayClose()),
      Effect.mapError((failure) => ownException ?? new Thrown(fromShared(failure)))
    )
  })

/**
 * Keeps the name, the message, the causes and the primitive fields. The other fields are often not JSON, and those of
 * an HTTP client's error contain its credentials.
 */
const toShared = (error: unknown): unknown => {
  if (!(error instanceof Error) || error instanceof LockAcquisitionError || error instanceof MultiLockError) {
    return error
  }
  const fields = Object.entries(error).filter(([, value]) =>
    typeof value === "string" || typeof value === "boolean" || Number.isFinite(value)
  )
  return Object.assign(new Error(error.message, { cause: error.cause }), Object.fromEntries(fields), {
    name: error.name
  })
}

/** An error arrives as a plain object, and promise code expects an `Error`. */
const fromShared = (failure: unknown): unknown => {
  if (failure instanceof Error || !isErrorJson(failure)) return failure
  const { cause, message, name, ...fields } = failure
  const error = cause === undefined ? new Error(message) : new Error(message, { cause: fromShared(cause) })
  return Object.assign(error, fields, { name })
}

const isErrorJson = (json: unknown): json is { name: string; message: string; cause?: unknown } =>
  Predicate.hasProperty(json, "name") && typeof json.name === "string" &&
  Predicate.hasProperty(json, "message") && typeof json.message === "string"
