/** Rebuilds the exception of a shared job for the callers that did not run it, in any process. */
import * as Predicate from "effect/Predicate"
import { BackendError, FanoutError } from "../../DlockError.js"
import { messageOf } from "../diagnostics/foreignErrors.js"
import { copyOf } from "../flight/copy.js"
import { withoutEffectAdvice } from "../flight/payload.js"
import { amend, stacklessError } from "../port/errors.js"

/** Gives each caller an error of its own, which can then show the line of that call. */
export const fromShared = (failure: unknown): unknown => {
  if (failure instanceof BackendError) return amend(failure, {})
  if (failure instanceof FanoutError) {
    const why = withoutEffectAdvice(messageOf(failure.cause))
    return new FanoutError({ id: failure.id, reason: failure.reason, cause: stacklessError(why) })
  }
  if (failure instanceof Error) return failure
  if (!isErrorJson(failure)) return copyOf(failure)
  // hapi takes `isBoom` as proof that the error has an `output`, and crashes on a copy, which has none.
  const { cause, isBoom: _, message, name, ...fields } = failure
  const error = cause === undefined ? new Error(message) : new Error(message, { cause: fromShared(cause) })
  return Object.assign(error, copyOf(fields), { name })
}

const isErrorJson = (json: unknown): json is { name: string; message: string; cause?: unknown; isBoom?: unknown } =>
  Predicate.hasProperty(json, "name") && typeof json.name === "string" &&
  Predicate.hasProperty(json, "message") && typeof json.message === "string"
