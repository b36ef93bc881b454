/**
 * The store port: what the lease engine requires of a store. There is one store on Redis, and one in memory.
 *
 * A token holds a lease on permits of a `Target`. It is secret, and serves one attempt (R11). The store keeps a queue
 * for each target, first in, first out. When permits become free, the store itself grants them to the first live
 * waiter, so waiters do not poll. A store may answer before it has served all of a long queue, and then continues by
 * itself (R22).
 *
 * Times are durations by the store's clock. The clocks of callers do not matter.
 *
 * Each command can run twice or late with the same token, and must then give the same answer. Only `acquire` can create
 * something, so a store refuses an `acquire` that arrives later than `commandTimeout` after it was sent (R3).
 */
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { BackendError } from "../../DlockError.js"
import type { Kind, LeaseKind } from "./key.js"

/** The largest number of keys in one lease, and so of items in one `refresh` or `leave`. */
export const maxBatch = 256

/** A lock, semaphore or read-write lock. */
export interface Target {
  readonly kind: LeaseKind
  readonly key: string
}

/** Requests `permits` of a target that has `limit` in all. For a lock, both are 1. */
export interface Claim extends Target {
  readonly permits: number
  readonly limit: number
}

export interface AcquireRequest {
  readonly token: string
  readonly claims: ReadonlyArray<Claim>
  /** How long the lease lasts if it is granted at once. */
  readonly ttlMillis: number
  /**
   * How long a waiter counts as alive without a `refresh`. A lease that is granted from the queue ends with the
   * waiter's liveness (R14).
   */
  readonly livenessMillis: number
  /**
   * How long the target stays unavailable after the end of a lease that was not released in time (R48). The times that
   * the store reports to the holder exclude this delay. Those that it reports to others include it.
   */
  readonly delayMillis: number
  /** Whether a request that cannot be granted at once joins the queue. Only for a single claim. */
  readonly wait: boolean
  /** Whether messages can reach this process at present (R7). */
  readonly subscribed: boolean
  /** Text for callers that find the lock held. */
  readonly metadata: string
  /**
   * The fence that another store has given the token (R24). This store grants the same fence, or the next one after its
   * last fence if that is higher. By default the store takes the fence from its clock.
   */
  readonly fence?: number
  /**
   * Whether the token holds the lease on a majority of stores, with that fence. This store then grants it before all
   * waiters, even in the grace after a restart (R42).
   */
  readonly isProven?: boolean
  /**
   * The token of a reservation (`keepMillis`) that this request takes over, with its permits (R50). The request is
   * refused if the reservation has ended. Only for a single claim.
   */
  readonly adopts?: string | undefined
}

/**
 * `remainingMillis` is how long the lease, or the waiter's liveness, still lasts. The store reads it in the same step
 * as the rest of the answer (R5).
 */
export interface Held {
  readonly _tag: "Held"
  readonly remainingMillis: number
  /** Grows from each holder to the next. It does not order holders that overlap, such as readers (R18). */
  readonly fence: number
}

export interface Waiting {
  readonly _tag: "Waiting"
  readonly remainingMillis: number
  /** The fence of the latest grant. A message with a grant that is not above it is stale (R2). */
  readonly lastFence: number
  /** The number of waiters ahead of this one. A store may stop counting at 200. */
  readonly rank: number
  /** Absent if nothing is held. */
  readonly holder: Holder | undefined
}

/** The present holder whose lease ends first, unless it is renewed. */
export interface Holder {
  readonly endsMillis: number
  /**
   * Why the target is unavailable although no process holds it. Either the lease has ended and its delay has not (R48),
   * or the server has restarted and grants nothing yet (R42).
   */
  readonly shutBy?: "lockDelay" | "graceAfterRestart"
  readonly fence: number
  readonly metadata: string
}

/** The store does not know the token, and no late command restores it (R2). */
export interface Gone {
  readonly _tag: "Gone"
}

/** The store could not process this item. The other items of the batch are not affected (R8). */
export interface Failed {
  readonly _tag: "Failed"
  readonly error: BackendError
}

export type Answer = Held | Waiting | Gone | Failed

export interface Blocker {
  readonly key: string
  /** Absent if nothing is held, and earlier waiters come first. */
  readonly holder: Holder | undefined
}

export type AcquireAnswer =
  | { readonly _tag: "Granted"; readonly remainingMillis: number; readonly fences: ReadonlyArray<number> }
  | Waiting
  | { readonly _tag: "Refused"; readonly blockers: NonEmptyReadonlyArray<Blocker> }
  | Gone

export interface Acquired {
  readonly answer: AcquireAnswer
  /** Claims whose target is in use with another limit (R12). Only the `acquire` that changes the limit reports them. */
  readonly formerLimits: ReadonlyArray<{ readonly claim: Claim; readonly limit: number }>
}

export interface RefreshItem {
  readonly target: Target
  readonly token: string
  readonly ttlMillis: number
  readonly livenessMillis: number
}

export interface LeaveItem {
  readonly target: Target
  readonly token: string
  /**
   * Reserves the target for that long instead of releasing it, or until the lease ends if that is sooner. No process
   * works under a reservation. It is not renewed, and a request to release it ends it at once.
   */
  readonly keepMillis?: number
  /** Whether the holder has lost the lease. The lease then ends now, and its delay begins (R48). */
  readonly wasLost?: boolean | undefined
}

/**
 * The store has removed the token. `was` is what it was until then. It is `Unsure` if an earlier copy of the command
 * can have removed the token already (R45).
 */
export interface Left {
  readonly _tag: "Left"
  readonly was: "Holder" | "Waiter" | "Unknown" | "Unsure"
}

export type InboxEvent =
  | { readonly _tag: "Granted"; readonly token: string; readonly fence: number }
  | { readonly _tag: "Revoked"; readonly token: string; readonly fence: number }
  /** Another process requests the release. The holder keeps the lease until it leaves, or until the lease ends. */
  | { readonly _tag: "Asked"; readonly token: string; readonly fence: number }
  /**
   * Another process has set a limit below the permits that the waiter requests. The waiter has left the queue (R12).
   */
  | { readonly _tag: "OverLimit"; readonly token: string; readonly limit: number }
  | Notice

/** Reports a change of the connection or the server. */
export type Notice =
  /** Messages arrive from now on. Earlier ones may have been lost (R25). */
  | { readonly _tag: "Subscribed" }
  | { readonly _tag: "Unsubscribed" }
  /** Another server keeps the leases from now on. It may lack the latest changes, and has its own clock (R41). */
  | { readonly _tag: "ServerChanged" }

/**
 * Delivers the messages of a store to the engine, each at once. A waiter that is granted a lock continues in the same
 * turn of the event loop. An event that arrives while the engine handles another one is delivered after it.
 */
export class Inbox<Event> {
  private readonly waiting: Array<Event> = []
  private reader: ((event: Event) => void) | undefined
  private isReading = false

  /** A store that answers in the turn of the request passes a `schedule` that delivers events in a later turn. */
  constructor(private readonly schedule: (read: () => void) => void = (read) => read()) {}

  offer(event: Event): void {
    this.waiting.push(event)
    if (!this.isReading) this.schedule(this.read)
  }

  /** Reads events until the scope closes, beginning with those that arrived before. */
  readBy(reader: (event: Event) => void): Effect.Effect<void, never, Scope.Scope> {
    const become = (next: typeof this.reader) =>
      Effect.sync(() => {
        this.reader = next
        this.read()
      })
    return Effect.acquireRelease(become(reader), () => become(undefined))
  }

  private readonly read = (): void => {
    if (this.reader === undefined) return
    this.isReading = true
    for (const event of this.waiting.splice(0)) this.reader?.(event)
    this.isReading = false
    if (this.waiting.length > 0) this.schedule(this.read)
  }
}

export interface Inspection {
  readonly limit: number
  readonly used: number
  readonly waiting: number
  readonly lastFence: number
  readonly holders: ReadonlyArray<{
    readonly fence: number
    readonly permits: number
    /** The limit that its process requested. */
    readonly limit: number
    /** How long ago it was granted. */
    readonly heldMillis: number
    /** How long the lease still lasts, and how long the target stays unavailable after it (R48). */
    readonly remainingMillis: number
    readonly delayMillis: number
    /** Whether this is only a reservation (`keepMillis`). */
    readonly isKept: boolean
    readonly metadata: string
    /** In a quorum, the servers that have granted this lease. */
    readonly servers?: ReadonlyArray<string>
  }>
}

/** How long ago a fence was granted. A fence is the time of its grant in microseconds, or the last fence plus one. */
export const heldMillis = (fence: number, nowMillis: number): number =>
  Math.max(0, nowMillis - Math.floor(fence / 1_000))

/** What a server reports about itself. */
export interface ServerReport {
  /** Text for people, usually `host:port`. */
  readonly address: string
  /** The name and version, such as `Redis 8.0.2`. */
  readonly version: string
  readonly isReplica: boolean
  /** The policy by which the server may evict locks when its memory is full. Absent if it evicts none. */
  readonly evictsBy: string | undefined
  /** In a quorum, why the server does not answer. The other fields are then unknown. */
  readonly failure?: string
}

/** In the order of the items. `undefined` stands for an answer that is not ready. */
export type EarlyAnswers = ReadonlyArray<Answer | undefined>

export interface Store {
  /**
   * Whether only the store's answers confirm a grant, and its messages do not. The engine then asks the store before it
   * relies on a grant from a message (R49).
   */
  readonly confirms?: boolean
  /** Whether the store cannot hand over a lock. It then refuses `adopts` (R50). */
  readonly refusesTickets?: boolean
  /**
   * Waits until it is certain whether the server is in the grace after a restart (R42). Only calls that do not queue
   * need this. Absent if the store has no grace.
   */
  readonly ready?: ((targets: ReadonlyArray<Target>) => Effect.Effect<void>) | undefined
  /**
   * The slot of a target, if one slot can be unavailable while the others work. A request is answered when its
   * slowest slot is, so the engine refreshes each slot separately.
   */
  readonly slotOf?: ((kind: Kind, key: string) => number) | undefined
  /**
   * Grants all claims or none, in one step. Earlier waiters come first. With `wait`, a request that cannot be granted
   * joins the queue; otherwise it is refused. After a failure with `outcome: "Unknown"` the token may hold or wait, so
   * the caller repeats `leave` until the store confirms it.
   */
  readonly acquire: (request: AcquireRequest) => Effect.Effect<Acquired, BackendError>
  /**
   * Renews leases and keeps waiters alive. Never moves an end to an earlier time (R6), and never creates anything (R2).
   * Answers in the order of the items. Also settles the targets in `also`.
   */
  readonly refresh: (options: {
    readonly items: ReadonlyArray<RefreshItem>
    readonly subscribed: boolean
    readonly also?: ReadonlyArray<Target>
    /** May get the answers that are ready, while others still need an election or a confirmation. */
    readonly onEarly?: (answers: EarlyAnswers) => void
  }) => Effect.Effect<ReadonlyArray<Answer>, BackendError>
  /**
   * Removes the tokens, whether they hold or wait, and grants the permits that this frees. A copy of a token's
   * `acquire` that arrives later has no effect (R15). Answers in the order of the items.
   *
   * The answer can carry grants for waiters of the same process, which the store puts into the inbox. If the answer is
   * lost, so are these grants. So after a `leave` that failed, or whose answer is `Unsure`, the caller refreshes its
   * waiters (R25).
   */
  readonly leave: (items: ReadonlyArray<LeaveItem>) => Effect.Effect<ReadonlyArray<Left | Failed>, BackendError>
  /** Lowers a holder's permits to `permits`, and grants the others to waiters. Never raises them. */
  readonly lower: (target: Target, token: string, permits: number) => Effect.Effect<Answer, BackendError>
  /** Replaces the fence of a holder. Later grants get higher fences (R24). */
  readonly raise: (target: Target, token: string, fence: number) => Effect.Effect<Answer, BackendError>
  /**
   * Takes the target from all holders whose fence is between `from` and `fence`. With `asks`, it only requests their
   * release, but still ends reservations (`keepMillis`). Returns the number of these holders (R17). The search for a
   * single fence must not block the server for a time that grows with the number of holders (R22).
   */
  readonly revoke: (
    target: Target,
    fence: number,
    asks: boolean,
    /** Defaults to 0. */
    from?: number
  ) => Effect.Effect<number, BackendError>
  /** Queries each server that keeps leases. */
  readonly servers: Effect.Effect<ReadonlyArray<ServerReport>, BackendError>
  /** Reads the holders and the number of waiters. Never returns a token (R19). */
  readonly inspect: (target: Target) => Effect.Effect<Inspection, BackendError>
  /** Messages for this process. They arrive until the store's scope closes. */
  readonly inbox: Inbox<InboxEvent>
  /** Checks that messages still arrive. If they do not, the inbox gets an `Unsubscribed`. */
  readonly probe: Effect.Effect<void>
}

// ------------------------------------------------------------------------------------------------------------- flights

/**
 * The flight port: what the flight engine requires of a store that several processes share. For each id, the store
 * keeps at most one leader with a lease, the followers, and the outcomes that callers may still ask for.
 *
 * A process joins with a secret token. It creates the token before it sends the request, and uses it for one attempt
 * (R11, R30). Followers belong to the id, not to one run of its job, so the next leader has them all (R34).
 *
 * Times are durations by the store's clock. The exception is `finishedAt`, a point in time, which is only compared with
 * `serverMillisAtMost`.
 *
 * Each command can run twice or late with the same token, and must then give the same answer. Only `join` can create
 * something, so a store refuses a `join` that arrives later than `commandTimeout` after it was sent (R3).
 */

export interface JoinRequest {
  readonly id: string
  readonly token: string
  /** A token of the same process that no longer takes part, even if the store still counts it as leading (R37). */
  readonly gaveUp: string | undefined
  /** How long a leader's lease lasts, and how long a follower counts as alive without a `refresh`. */
  readonly ttlMillis: number
  /** The greatest age of a cached outcome that the caller accepts. With 0 it accepts none. */
  readonly keepMillis: number
  /** Whether the call waits while the store is known to be unreachable. Otherwise it fails at once. */
  readonly patient: boolean
}

/**
 * `remainingMillis` is how long the lease, or the follower's liveness, still lasts. The store reads it in the same step
 * as the rest of the answer (R5).
 */
export interface Leads {
  readonly _tag: "Leads"
  readonly remainingMillis: number
  /** The number of live followers (R35). */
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
  /** By the store's clock, in milliseconds (R32). */
  readonly finishedAt: number
}

/** Like `Outcome`, but the payload is so large that it is sent only on request, by `fetch`. */
export interface Stored {
  readonly _tag: "Stored"
  readonly finishedAt: number
}

/** The cached outcome of an earlier flight, no older than the `keepMillis` of the request. */
export interface Kept {
  readonly _tag: "Kept"
  readonly payload: string
}

export type JoinAnswer = Leads | Follows | Outcome | Kept | Gone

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
  /** How long the present followers can read the payload. */
  readonly retentionMillis: number
  /** How long a later `join` with `keepMillis` can get the payload. With 0 it is not cached. */
  readonly keepMillis: number
  /** As in `JoinRequest`. */
  readonly patient: boolean
}

export interface FlightInspection {
  /** How long it has led, and how long until its lease ends, unless it is renewed. */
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
  /** The flight has ended, and the store refused its outcome (R38). */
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
   * Renews leaders and keeps followers alive, and never moves an end to an earlier time (R6). If the leader's lease has
   * ended, the follower that refreshes becomes the leader. Takes at most 256 items, and answers in their order.
   * `patient` is as in `JoinRequest`.
   */
  readonly refresh: (
    items: ReadonlyArray<FlightItem>,
    patient: boolean
  ) => Effect.Effect<ReadonlyArray<FlightAnswer>, BackendError>
  /**
   * Ends the flight that the token leads, sends the outcome to the followers, and stores it for them. Returns false if
   * another token has led since. The end of the lease alone does not matter (R33).
   */
  readonly finish: (request: FinishRequest) => Effect.Effect<boolean, BackendError>
  /**
   * Ends the flight that the token leads, and notifies the followers that there is no outcome. Only deletes, because
   * the store has just refused to write (R38).
   */
  readonly refuse: (part: { readonly id: string; readonly token: string }) => Effect.Effect<void, BackendError>
  /**
   * Removes the token from the flight. If it led, the followers are notified, and one of them leads next (R34). A copy
   * of the token's `join` that arrives later has no effect (R36).
   */
  readonly leave: (part: { readonly id: string; readonly token: string }) => Effect.Effect<void, BackendError>
  /** Reads the outcome of the flight that the token followed, of any size. */
  readonly fetch: (
    part: { readonly id: string; readonly token: string }
  ) => Effect.Effect<Outcome | Gone, BackendError>
  /**
   * Deletes the cached outcome, and prevents the present run from caching one. Followers that have not read the deleted
   * outcome yet get `Gone`. A repetition has no further effect.
   */
  readonly forget: (id: string) => Effect.Effect<void, BackendError>
  /** Reads the leader and the number of followers. Never returns a token (R19). */
  readonly inspect: (id: string) => Effect.Effect<FlightInspection, BackendError>
  /**
   * The latest time that the store's clock can have shown at a local, monotonic time. In a cluster, the id decides
   * which server's clock that is.
   */
  readonly serverMillisAtMost: (id: string, localMillis: number) => number
  /** Messages for this process. They arrive until the store's scope closes. */
  readonly inbox: Inbox<FlightEvent>
  /** Checks that messages still arrive. If they do not, the inbox gets an `Unsubscribed`. */
  readonly probe: Effect.Effect<void>
}

/** Names a lock, semaphore, read-write lock or flight. */
export interface Name {
  readonly kind: Kind
  readonly key: string
}

/** One page of the names in a store. */
export interface Page {
  /** Some can have been on an earlier page, or belong to locks that are free. */
  readonly names: ReadonlyArray<Name>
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
