/**
 * Inspecting and revoking locks.
 *
 * @module
 * @since 4.0.0
 */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { BackendError, InvalidKeyError, LockLostError } from "./DlockError.js"
import { callSite, streamAtCallSite } from "./internal/api/reporting/callSite.js"
import type { Dlock } from "./internal/api/tag.js"
import { withDlock } from "./internal/api/tag.js"
import type * as Lock from "./Lock.js"

/**
 * The kind of lock. Locks of different kinds are independent, even with the same key.
 *
 * @since 4.0.0
 * @category Models
 */
export type Kind = "lock" | "semaphore" | "readWriteLock"

/**
 * A holder of a key, as {@link inspect} reports it.
 *
 * @since 4.0.0
 * @category Models
 */
export interface Holder {
  readonly fencingToken: number
  /** The time since the grant, by the server's clock. It is too short if that clock has stepped back. */
  readonly heldFor: Duration.Duration
  /** The time until the lease ends, unless it is renewed. Zero if it has ended and only `lockDelay` is left. */
  readonly remaining: Duration.Duration
  /** How long the key stays unavailable after the lease, unless it is released in time. */
  readonly lockDelay: Duration.Duration
  /** Whether its work is done, and only the `hold` of a {@link Dlock.singleton} or a ticket keeps the key. */
  readonly isKept: boolean
  /** The holder's `metadata` option, or empty if it has none. */
  readonly metadata: string
  /** Only with {@link Dlock.layerQuorum}: which servers know it. It holds the key when they are a majority. */
  readonly servers?: ReadonlyArray<string> | undefined
}

/**
 * The fields that a lock, a semaphore and a read-write lock share.
 *
 * A lock has one permit. A writer holds all permits of a read-write lock, and a reader holds one.
 *
 * @since 4.1.0
 * @category Models
 */
export interface LeaseInspection {
  readonly key: string
  /** The number of permits, as set by the latest request. It is 1 once Redis has forgotten an idle key. */
  readonly permits: number
  /** The number of permits in use. */
  readonly used: number
  /**
   * The holders in the order of their grants. `permits` is the number that a holder has, and `of` the total configured
   * in its process. If `of` differs from `permits` above, the processes disagree.
   */
  readonly holders: ReadonlyArray<Holder & { readonly permits: number; readonly of: number }>
  /** The number of waiters. */
  readonly waiting: number
  /** The highest fencing token given out so far; 0 when none is remembered. */
  readonly lastFencingToken: number
  /**
   * How long its server still grants no new locks after a restart or a failover (`graceAfterRestart`). Absent otherwise.
   *
   * @since 4.20.0
   */
  readonly grace?: Duration.Duration
}

/**
 * A lock, which has one permit, or a semaphore, at one moment.
 *
 * @since 4.0.0
 * @category Models
 */
export interface PermitsInspection extends LeaseInspection {
  readonly kind: "lock" | "semaphore"
}

/**
 * A read-write lock at one moment.
 *
 * @since 4.0.0
 * @category Models
 */
export interface ReadWriteInspection extends LeaseInspection {
  readonly kind: "readWriteLock"
  readonly writer: Holder | undefined
  /** In the order of their grants. */
  readonly readers: ReadonlyArray<Holder>
}

/**
 * A flight, which is one run of a shared job of {@link Dlock.fanout} or {@link Dlock.push}, at one moment.
 *
 * @since 4.0.0
 * @category Models
 */
export interface FlightInspection {
  readonly key: string
  readonly kind: "flight"
  /**
   * The process that runs the job: how long it has run, and the time until its lease ends unless it is renewed.
   * `undefined` if no process runs the job at this moment.
   */
  readonly leader:
    | {
      readonly runningFor: Duration.Duration
      readonly remaining: Duration.Duration
      /** The `metadata` of its layer. */
      readonly metadata: string
    }
    | undefined
  /** The number of other processes that wait for the result. */
  readonly followers: number
  /** The result that `keep` has cached, without its value. Absent if there is none. */
  readonly cached?: {
    readonly age: Duration.Duration
    /** Zero once it is stale. */
    readonly freshFor: Duration.Duration
    /** The time until it is no longer served, even as stale. */
    readonly expiresIn: Duration.Duration
    readonly isFailure: boolean
  }
}

/**
 * The state of a key at one moment, as {@link inspect} and {@link list} return it.
 *
 * @since 4.0.0
 * @category Models
 */
export type Inspection<K extends Kind | "flight" = Kind> = K extends "flight" ? FlightInspection
  : K extends "readWriteLock" ? ReadWriteInspection
  : PermitsInspection

/**
 * Filters for {@link list}.
 *
 * @since 4.0.0
 * @category Models
 */
export interface ListOptions {
  /** Only keys with this prefix. Defaults to all. */
  readonly startsWith?: string | undefined
  /** Defaults to all kinds. */
  readonly kinds?: ReadonlyArray<Kind | "flight"> | undefined
}

/**
 * Which holders {@link askRelease} and {@link forceRelease} stop.
 *
 * @since 4.1.0
 * @category Models
 */
export interface ReleaseOptions {
  /**
   * Only the holder with this fencing token, as {@link inspect} shows it. Defaults to all holders. Anything but a safe
   * integer or `undefined` is a defect, a `TypeError`, and stops no holder.
   */
  readonly fencingToken?: number | undefined
}

/**
 * A server that stores the locks.
 *
 * @since 4.0.0
 * @category Models
 */
export interface Server {
  /** Usually `host:port`; empty in memory. */
  readonly address: string
  /** The name and version, such as `Valkey 8.1.1`. */
  readonly version: string
  /** A replica grants nothing. */
  readonly isReplica: boolean
  /** The `maxmemory-policy` by which a full server can evict held locks. `undefined` if it never evicts them. */
  readonly evictsBy: string | undefined
  /**
   * How long it still grants no new locks after a restart or a failover (`graceAfterRestart`). Absent otherwise.
   *
   * @since 4.20.0
   */
  readonly grace?: Duration.Duration
  /**
   * Why it has no grace period by default, so that a restart or a failover can give a lock a second holder. Absent
   * otherwise.
   *
   * @since 4.21.0
   */
  readonly noGrace?: string
  /** Why a server of a quorum does not respond, while a majority does. Nothing else is known of it then. */
  readonly failure?: string
}

/**
 * The state of this process and its Redis.
 *
 * @since 4.0.0
 * @category Models
 */
export interface Health {
  /** Whether messages arrive. If not, waiters ask every second. */
  readonly isSubscribed: boolean
  /** All primaries of a cluster, or all servers of a quorum; otherwise one. Your own `Cluster` counts as one. */
  readonly servers: ReadonlyArray<Server>
}

/**
 * Returns the state of each server, for monitoring.
 *
 * Fails with {@link BackendError} if a server does not respond within `commandTimeout`. One command for each server.
 *
 * **Gotchas**: as a readiness probe, it takes all processes out together, even if only one shard is failing over. On
 * your own `Cluster`, it asks only one of the servers.
 *
 * @example
 * ```ts
 * import { Effect } from "effect"
 * import { Dlock } from "effect-dlock"
 *
 * const isReachable = Dlock.health.pipe(
 *   Effect.timeout("1 second"),
 *   Effect.match({ onFailure: () => false, onSuccess: () => true })
 * )
 *
 * Effect.runPromise(isReachable.pipe(Effect.provide(Dlock.layerMemory)))
 * ```
 *
 * @since 4.0.0
 * @category Operations
 */
export const health: Effect.Effect<Health, BackendError, Dlock> = withDlock("health", undefined, ({ health }) => health)

/**
 * Returns the holders of the key, their remaining time, and the number of waiters.
 *
 * The result can be out of date by the time you read it. The kind defaults to `"lock"`; `"flight"` is for the ids of
 * {@link Dlock.fanout} and {@link Dlock.push}.
 *
 * Redis lists more than 50 holders in several steps. `used` still describes one moment, but `holders` can lack those
 * that leave meanwhile.
 *
 * @see {@link list} to find the keys that are in use
 *
 * @since 4.0.0
 * @category Operations
 */
export const inspect = <K extends Kind | "flight" = "lock">(
  key: string,
  kind?: K
): Effect.Effect<Inspection<K>, BackendError | InvalidKeyError, Dlock> =>
  withDlock("inspect", callSite(), (dlock) => dlock.inspect(key, kind))

/**
 * Streams every lock that is held or waited for under the service's prefix, and every running shared job, in no
 * particular order.
 *
 * Each element is a result of {@link inspect}. It scans the names of all keys in the database, on every primary of a
 * cluster. It does so in small steps and does not block Redis. Fails with {@link BackendError}. A lock that is held
 * from the beginning to the end is always included, unless a server of a cluster is replaced or moves slots meanwhile.
 * A primary that has just got its first slots is scanned only once this process has learned of it.
 *
 * @example
 * ```ts
 * import { Effect, Stream } from "effect"
 * import { Dlock } from "effect-dlock"
 *
 * const busy = Dlock.list({ startsWith: "orders/", kinds: ["lock"] }).pipe(
 *   Stream.runForEach(({ key }) => Effect.log(key))
 * )
 *
 * Effect.runPromise(busy.pipe(Effect.provide(Dlock.layerMemory)))
 * ```
 *
 * @since 4.0.0
 * @category Operations
 */
export const list = (options: ListOptions = {}): Stream.Stream<Inspection<Kind | "flight">, BackendError, Dlock> =>
  streamAtCallSite("Dlock.list", callSite())(
    Stream.unwrap(withDlock("list", undefined, (dlock) => Effect.succeed(dlock.list(options))))
  )

/**
 * Revokes the key from all current holders, or only one (`fencingToken`), and returns their number. Use it only in an
 * emergency.
 *
 * The holder is notified immediately and its work is interrupted, but the next waiter does not wait for that,
 * so their work can overlap. {@link askRelease} avoids this. A holder that gets the lock during the call is not
 * affected.
 *
 * @since 4.0.0
 * @category Operations
 */
export const forceRelease = (
  key: string,
  kind?: Kind,
  options?: ReleaseOptions
): Effect.Effect<number, BackendError | InvalidKeyError, Dlock> =>
  withDlock("forceRelease", callSite(), (dlock) => dlock.forceRelease(key, kind, options))

/**
 * Asks all current holders of the key to release it, or only one (`fencingToken`), and returns their number.
 *
 * This is the gentle form of {@link forceRelease}. Their work is interrupted, and `lost` and `check` fail with
 * reason `Revoked`. The key passes on when the holders have released it, so nothing overlaps. A holder that does not
 * receive the message, or ignores it, keeps the key. A {@link Lock.withMulti withMulti} that still waits for other keys
 * keeps it until it has them all. If Redis denies the message, the call fails with {@link BackendError}.
 *
 * The `hold` of a finished {@link Dlock.singleton} and a ticket have no work under them, so they end immediately. A
 * scheduled job can then run again.
 *
 * @since 4.0.0
 * @category Operations
 */
export const askRelease = (
  key: string,
  kind?: Kind,
  options?: ReleaseOptions
): Effect.Effect<number, BackendError | InvalidKeyError, Dlock> =>
  withDlock("askRelease", callSite(), (dlock) => dlock.askRelease(key, kind, options))

/**
 * Returns the lock on the key that is held around this call, by a `with...` form, by `guard`, or for the current scope.
 *
 * Returns `None` if there is none, or if it was lost. Use it in nested code that needs the fencing token, or has to
 * extend the lease. No round trip.
 *
 * @example
 * ```ts
 * import { Effect, Option } from "effect"
 * import { Dlock } from "effect-dlock"
 *
 * const write = Effect.flatMap(Dlock.current("prices"), (lock) =>
 *   Effect.log(Option.isSome(lock) ? `writing, fencing token ${lock.value.fencingToken}` : "writing without a lock"))
 *
 * Effect.runPromise(write.pipe(Dlock.withLock("prices"), Effect.provide(Dlock.layerMemory)))
 * ```
 *
 * @see {@link assertHeld} to fail if the lock is not held
 *
 * @since 4.0.0
 * @category Operations
 */
export const current = (key: string): Effect.Effect<Option.Option<Lock.Lock>, InvalidKeyError, Dlock> =>
  withDlock("current", callSite(), (dlock) => dlock.current(key))

/**
 * Fails with {@link LockLostError}, reason `NotHeld`, unless the lock on the key is held around this call, as for
 * {@link current}.
 *
 * Call it first in code that must never run without the lock. No round trip.
 *
 * @since 4.0.0
 * @category Operations
 */
export const assertHeld = (key: string): Effect.Effect<void, LockLostError | InvalidKeyError, Dlock> =>
  withDlock("assertHeld", callSite(), (dlock) => dlock.assertHeld(key))
