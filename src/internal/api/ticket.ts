import * as Edition from "#edition"
import type * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"

// Not in the module `Ticket`, because that depends on `Lock`, which returns tickets.
/** The fields of a `Ticket`. */
export interface TicketFields {
  /** The kind of the lock that was handed over. */
  readonly kind: "lock" | "semaphore" | "readWriteLock"
  /** The key of that lock. */
  readonly key: string
  /** The secret with which any process can take the lock. */
  readonly token: Redacted.Redacted
}

/** @internal */
export const schema = Schema.Struct({
  kind: Schema.Literals(["lock", "semaphore", "readWriteLock"]),
  key: Schema.String,
  token: Edition.secret
})
