import * as Edition from "#edition"
import type * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"

/** The fields of a `Ticket`. They are not in its module, because that depends on `Lock`, which returns tickets. */
export interface TicketFields {
  readonly kind: "lock" | "semaphore" | "readWriteLock"
  readonly key: string
  readonly token: Redacted.Redacted
}

/** @internal */
export const schema = Schema.Struct({
  kind: Schema.Literals(["lock", "semaphore", "readWriteLock"]),
  key: Schema.String,
  token: Edition.secret
})
