/** Warns when the callers of a shared job get a plain object, although its type promises an instance of a schema class. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { logWarning, quoted } from "../../diagnostics/log.js"
import { isDlockError } from "../../diagnostics/ownErrors.js"

const warned = new WeakSet<object>()

/** For the failure of a job without `schema`. Logs once for each class. */
export const warnOfLostClass = (id: string, cause: Cause.Cause<unknown>): Effect.Effect<void> => {
  const error = Option.getOrUndefined(Cause.findErrorOption(cause))
  const type = error?.constructor
  const isLost = Edition.encodesOnlyInstances && Schema.isSchema(type) && !isDlockError(error)
  if (!isLost || warned.has(type)) return Effect.void
  warned.add(type)
  return logWarning(
    `The job ${quoted([id])} failed with ${type.name}, but its callers get a plain object, which HttpApi, Rpc and ` +
      `\`yield*\` refuse. Pass the option \`schema: { error: ${type.name} }\`, or \`localErrors: true\``
  )
}
