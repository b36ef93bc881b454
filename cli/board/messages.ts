/** The messages of the board to its pages. Times are in milliseconds since 1970, by the clock of the board. */

/** A current or former holder. */
export interface Holding {
  /** Undefined for a flight. */
  readonly fencingToken: number | undefined
  readonly metadata: string
  readonly from: number
  /** How long the holder had waited, as far as the board has seen. */
  readonly waited: number
  /** Undefined while the holder still has the key. */
  readonly until?: number
  /** The lease expired, because its holder died or was cut off. */
  readonly isLost?: true
}

export interface KeyState {
  /** Contains the kind and the key. */
  readonly id: string
  readonly kind: "lock" | "semaphore" | "readWriteLock" | "flight"
  readonly key: string
  /** The permits in use of a semaphore, such as "1 of 4". */
  readonly usage: string | undefined
  readonly waiting: number
  /** Since when the first waiter has waited. */
  readonly waitingSince: number | undefined
  readonly holdings: ReadonlyArray<Holding>
}

/** The changes since the last message. The first message to a page contains everything. */
export interface Change {
  readonly now: number
  /** Why the state is currently unknown. */
  readonly problem: string | undefined
  readonly states: ReadonlyArray<KeyState>
  /** The `id` of each key that was unused for a while. */
  readonly gone: ReadonlyArray<string>
}

/** A request of a page, with the token of the board. */
export interface ReleaseRequest {
  readonly key: string
  readonly kind: Exclude<KeyState["kind"], "flight">
  readonly force: boolean
}
