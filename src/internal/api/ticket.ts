import type * as Redacted from "effect/Redacted"

/** The fields of a `Ticket`. They are not in its module, because that depends on `Lock`, which returns tickets. */
export interface TicketFields {
  readonly kind: "lock" | "semaphore" | "readWriteLock"
  readonly key: string
  readonly token: Redacted.Redacted
}
