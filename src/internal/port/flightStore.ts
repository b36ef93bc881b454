/**
 * The flight port: what the flight engine requires of a store that several processes share. For each id, the store
 * keeps at most one leader with a lease, the followers, and the outcomes that callers may still ask for.
 *
 * A process joins with a secret token. It creates the token before it sends the request, and uses it for one attempt
 * (R11, single-use tokens; R30, early messages). Followers belong to the id, not to one run of its job, so the next
 * leader has them all (R34, followers outlive leaders).
 *
 * Times are durations by the store's clock. The exception is `finishedAt`, a point in time, which is only compared with
 * `serverMillisAtMost`.
 *
 * Each command can run twice or late with the same token, and must then give the same answer. Only `join` can create
 * something, so a store refuses a `join` that arrives later than `commandTimeout` after it was sent (R3, late
 * requests).
 */
import type * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import type { Inbox, Notice } from "./inbox.js"
import type { Failed, Gone } from "./store.js"

export interface JoinRequest {
  readonly id: string
  readonly token: string
  /**
   * A token of the same process that no longer takes part, even if the store still counts it as leading (R37, never
   * following oneself).
   */
  readonly gaveUp: string | undefined
  /** How long a leader's lease lasts, and how long a follower counts as alive without a `refresh`. */
  readonly ttlMillis: number
  /** The maximum age of a cached outcome that the caller accepts, or 0 to accept none. */
  readonly keepMillis: number
  /** Whether the call waits for a store that is known to be unreachable, instead of failing at once. */
  readonly waitsForConnection: boolean
}

/**
 * `remainingMillis` is how long the lease, or the follower's liveness, still lasts. The store reads it in the same step
 * as the rest of the answer (R5, local deadlines).
 */
export interface Leads {
  readonly _tag: "Leads"
  readonly remainingMillis: number
  /** The number of live followers (R35, jobs outlive callers). */
  readonly followers: number
}

export interface Follows {
  readonly _tag: "Follows"
  readonly remainingMillis: number
  /** How long until the leader's lease ends, unless it is renewed. 0 if there is no leader. */
  readonly leaderEndsMillis: number
}

/** The flight that this token followed has ended. */
export interface Outcome {
  readonly _tag: "Outcome"
  readonly payload: string
  /** By the store's clock, in milliseconds (R32, no stale outcomes). */
  readonly finishedAt: number
}

/** Like `Outcome`, but the payload is so large that it is sent only on request, by `fetch`. */
export interface Stored {
  readonly _tag: "Stored"
  readonly finishedAt: number
}

/** The cached outcome of an earlier flight, no older than the `keepMillis` of the request. */
export interface Cached {
  readonly _tag: "Cached"
  readonly payload: string
}

export type JoinAnswer = Leads | Follows | Outcome | Cached | Gone

export type FlightAnswer = Leads | Follows | Outcome | Stored | Gone | Failed

export interface FlightItem {
  readonly id: string
  readonly token: string
  readonly ttlMillis: number
}

export interface FinishRequest {
  readonly id: string
  readonly token: string
  readonly payload: string
  /** How long the current followers can read the payload. */
  readonly retentionMillis: number
  /** How long a later `join` with `keepMillis` can get the payload. With 0 it is not cached. */
  readonly keepMillis: number
  /** As in `JoinRequest`. */
  readonly waitsForConnection: boolean
}

export interface FlightInspection {
  /** How long the leader has led, and how long until its lease ends unless it is renewed. */
  readonly leader:
    | { readonly ledMillis: number; readonly remainingMillis: number; readonly metadata: string }
    | undefined
  readonly followers: number
}

export type FlightEvent =
  | { readonly _tag: "Outcome"; readonly token: string; readonly payload: string; readonly finishedAt: number }
  | { readonly _tag: "Stored"; readonly token: string; readonly finishedAt: number }
  /** The flight has lost its leader. The first follower that sends a `refresh` leads next. */
  | { readonly _tag: "Moved"; readonly token: string }
  /** The flight has ended, and the store refused its outcome (R38, refused outcomes). */
  | { readonly _tag: "Refused"; readonly token: string }
  | Notice

export interface FlightStore {
  /** The slot of an id. See `Store`. */
  readonly slotOf?: ((id: string) => number) | undefined
  /**
   * Makes the token the leader if there is none, and a follower otherwise, in one step. After a failure with
   * `outcome: "Unknown"` the token may lead or follow, so the caller repeats `leave` until the store confirms it.
   */
  readonly join: (request: JoinRequest) => Effect.Effect<JoinAnswer, BackendError>
  /**
   * Renews leaders and keeps followers alive, and never moves an end to an earlier time (R6, monotonic expiry). If the
   * leader's lease has ended, the follower that refreshes becomes the leader. Takes at most 256 items, and answers in
   * their order. `waitsForConnection` is as in `JoinRequest`.
   */
  readonly refresh: (
    items: ReadonlyArray<FlightItem>,
    waitsForConnection: boolean
  ) => Effect.Effect<ReadonlyArray<FlightAnswer>, BackendError>
  /**
   * Ends the flight that the token leads, sends the outcome to the followers, and stores it for them. Returns false if
   * another token has led since. The end of the lease alone does not matter (R33, late finishes).
   */
  readonly finish: (request: FinishRequest) => Effect.Effect<boolean, BackendError>
  /**
   * Ends the flight that the token leads, and notifies the followers that there is no outcome. Only deletes, because
   * the store has just refused to write (R38, refused outcomes).
   */
  readonly refuse: (part: { readonly id: string; readonly token: string }) => Effect.Effect<void, BackendError>
  /**
   * Removes the token from the flight. If it led, the followers are notified, and one of them leads next (R34,
   * followers outlive leaders). A copy of the token's `join` that arrives later has no effect (R36, flight tombstones).
   */
  readonly leave: (part: { readonly id: string; readonly token: string }) => Effect.Effect<void, BackendError>
  /** Reads the outcome of the flight that the token followed, of any size. */
  readonly fetch: (
    part: { readonly id: string; readonly token: string }
  ) => Effect.Effect<Outcome | Gone, BackendError>
  /**
   * Deletes the cached outcome, and prevents the current run from caching one. Followers that have not read the deleted
   * outcome yet get `Gone`. A repetition has no further effect.
   */
  readonly forget: (id: string) => Effect.Effect<void, BackendError>
  /** Reads the leader and the number of followers. Never returns a token (R19, secret tokens). */
  readonly inspect: (id: string) => Effect.Effect<FlightInspection, BackendError>
  /**
   * An upper bound on what the store's clock showed at a given local monotonic time. In a cluster, the id decides
   * which server's clock that is.
   */
  readonly serverMillisAtMost: (id: string, localMillis: number) => number
  /** Messages for this process. They arrive until the store's scope closes. */
  readonly inbox: Inbox<FlightEvent>
  /** Checks that messages still arrive. If they do not, the inbox gets an `Unsubscribed`. */
  readonly probe: Effect.Effect<void>
}
