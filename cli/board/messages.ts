/**
 * The messages between the board and its pages. Times are in milliseconds since 1970, by the clock of the board. Texts
 * are ready to be shown.
 */

/** A time during which something was so, as far as the board has seen. */
export interface Span {
  readonly from: number
  /** Undefined while it lasts. */
  readonly until?: number
}

/** The work of a current or former holder. */
export interface Holding extends Span {
  /** Undefined for a flight. */
  readonly fencingToken: number | undefined
  readonly name: string
  /** When its lease ends unless it is renewed. */
  readonly expiresAt: number
  /** `lost`: its lease has expired. `unknown`: it may have been released or have expired, and `until` is its last sight. */
  readonly end?: { readonly how: "released" | "lost" | "unknown"; readonly noticedAt: number }
}

/** Whatever keeps a key: a holder, a reservation, or an expired lease in its `lockDelay`. */
export interface Occupant {
  readonly fencingToken: number
  readonly label: string
  /** If it is a reservation: from its holder's start to its end. */
  readonly reservation: Required<Span> | undefined
}

export interface Description {
  readonly key: string
  readonly kind: "lock" | "semaphore" | "readWriteLock" | "flight"
  readonly keyText: string
  /** The permits in use of a semaphore, such as "1 of 4". */
  readonly usage: string | undefined
  /** What `dlock ls` adds to the key. */
  readonly notes: string
  /** The processes that keep the key without working, each with the reason. */
  readonly idle: ReadonlyArray<string>
  readonly occupants: ReadonlyArray<Occupant>
  readonly waiting: number
}

/** Describes a key that Redis no longer lists. */
export const unused = { usage: undefined, notes: "", idle: [], occupants: [], waiting: 0 }

export interface KeyState extends Description {
  /** Contains the kind and the key. */
  readonly id: string
  readonly holdings: ReadonlyArray<Holding>
  /** When the key had waiters. Redis does not tell since when each of them has waited. */
  readonly queues: ReadonlyArray<Span>
}

/** A cron job, with the texts of `dlock cron`. */
export interface CronJob {
  readonly key: string
  readonly keyText: string
  readonly schedule: string
  readonly timeZone: string
  readonly latestTick: string
  readonly result: string
  readonly nextTick: string
  readonly ranOn: string
  readonly hasFailed: boolean
  readonly isPaused: boolean
  /** Explains a next tick that has passed, or is empty. */
  readonly footnote: string
}

/** What has changed since the `readAt` that a page names. */
export interface Change {
  /** When the board last read all keys. */
  readonly readAt: number
  /** Why it has not read them since. */
  readonly problem: string | undefined
  /** About the servers, or empty. */
  readonly notice: string
  /** What to say if there is no key. */
  readonly ifEmpty: string
  readonly states: ReadonlyArray<KeyState>
  /** The `id` of each key that was unused for a while. Undefined if `states` has all keys. */
  readonly gone: ReadonlyArray<string> | undefined
  /** All cron jobs in their order. Undefined if none has changed. */
  readonly cronJobs: ReadonlyArray<CronJob> | undefined
}

/** What the board watches, so that an operator can tell production from staging. */
export interface Subject {
  /** Names the keys, the Redis and the prefix. */
  readonly scope: string
  readonly server: string
}

export interface Answer extends Change, Subject {
  /** Whether the page has the token of a board with `--release`. */
  readonly mayRelease: boolean
}

/** It names the run that the operator has seen, by the `from` of its holding. */
export interface CancelRequest {
  readonly key: string
  readonly from: number
}

/** It names the holders that the operator has seen, so it cannot hit a later one, however late or often it comes. */
export interface ReleaseRequest {
  readonly key: string
  readonly kind: Exclude<KeyState["kind"], "flight">
  readonly fencingTokens: ReadonlyArray<number>
  /** Which of them the operator has seen as reservations. A job that ends under `hold` keeps its fencing token. */
  readonly reserved: ReadonlyArray<number>
  readonly force: boolean
}
