/** Which errors of a job mean that an outage has failed its own call of this library (R72, cron runs). */
import { read, Thrown } from "../../diagnostics/foreignErrors.js"

const temporary: ReadonlyArray<unknown> = ["Unreachable", "Timeout", "RefusedForNow", "Unconfirmed"]

/** It goes by fields, because a call inside a shared job fails the callers of that job with a copy of its error. */
export const isOutage = (error: unknown): boolean => {
  if (error instanceof Thrown) return isOutage(error.error)
  const field = (name: string) => read(Object(error), name)
  // `await using` puts the error of a release on top of that of its block.
  if (field("name") === "SuppressedError") return [field("error"), field("suppressed")].some(isOutage)
  switch (field("_tag")) {
    case "BackendError":
      // A program can have an error of its own with this tag.
      return temporary.includes(field("reason")) && field("outcome") !== undefined
    case "LockLostError":
      return field("reason") === "Unreachable"
    default:
      return false
  }
}
