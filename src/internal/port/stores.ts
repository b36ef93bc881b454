/** What a backend provides: both ports, and a listing of what it stores. */
import type * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import type { FlightStore } from "./flightStore.js"
import type { Kind } from "./key.js"
import type { Store } from "./store.js"

/** Names a lock, semaphore, read-write lock or flight. */
export interface Name {
  readonly kind: Kind
  readonly key: string
}

/** Names the record of a cron job. */
export interface CronName {
  readonly kind: "cron"
  readonly key: string
}

/** One page of the names in a store. */
export interface Page {
  /** May repeat names from an earlier page, and include locks that are free. */
  readonly names: ReadonlyArray<Name | CronName>
  /** Where the next page begins. Undefined on the last page. */
  readonly next: string | undefined
}

/** A store of leases and flights. */
export interface Stores extends Store {
  readonly flights: FlightStore
  /**
   * Reads the page that begins at `from`, `""` for the first. A name that exists throughout is on at least one page.
   */
  readonly names: (from: string) => Effect.Effect<Page, BackendError>
}
