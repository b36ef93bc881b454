/**
 * Requests that must reach the store, such as the release of a lock. `Departures` repeats each of them until the store
 * confirms it, or until the store has forgotten its subject anyway.
 */
import * as Edition from "#edition"
import type * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import type { DeepMutable } from "effect/Types"
import type { BackendError } from "../../DlockError.js"
import { detached } from "../background.js"
import { makeFork } from "../helpers.js"
import type { Failed, LeaveItem, Left, Store, Target } from "../port/store.js"
import { maxBatch } from "../port/store.js"
import { monotonic, sleep } from "./agenda.js"
import { closeWithin, repeatAfterMillis, repeatAfterMillisMax } from "./limits.js"
import { Recent } from "./recent.js"

export interface Departure {
  /** Sends the request once. Fails if anything is left to do. */
  readonly attempt: Effect.Effect<void, BackendError>
  /** Local time after which the request is not repeated. */
  readonly until: number
  /** Called if the last attempt has failed. */
  readonly onGivenUp?: (cause: Cause.Cause<BackendError>) => void
}

export class Departures {
  /** Requests that wait for their next attempt. */
  private readonly paused = new Set<() => void>()
  private isClosed = false
  /** The number of requests that callers send themselves. Closing waits for them too. */
  private awaited = 0
  private onIdle: (() => void) | undefined

  constructor(
    private readonly clock: Clock.Clock,
    /** Runs an attempt in the background. Closing waits for it. */
    private readonly send: (attempt: Effect.Effect<void, BackendError>) => void,
    /** Runs a pause. Closing ends it. */
    private readonly pause: (pause: Effect.Effect<void>) => void
  ) {}

  /** Sends the request and waits for the answer. Run it uninterruptibly. A failure is repeated in the background. */
  now(departure: Departure): Effect.Effect<void, BackendError> {
    return this.attempt(departure, repeatAfterMillis)
  }

  /** Sends the request in the background. It is sent before this returns, so before any later request. */
  later(departure: Departure): void {
    this.send(this.now(departure))
  }

  /** A caller is about to send a request itself. Closing waits until `end` is called. */
  begin(): void {
    this.awaited++
  }

  end(): void {
    if (--this.awaited === 0) this.onIdle?.()
  }

  /** Suspends until all requests that have begun have ended. */
  readonly idle = Edition.callback<void>((resume) => {
    this.onIdle = () => resume(Effect.void)
    if (this.awaited === 0) this.onIdle()
  })

  /** Sends everything that waits for its next attempt, because the store may be back. Repeats nothing afterwards. */
  close(): void {
    this.isClosed = true
    for (const repeat of this.paused) repeat()
  }

  private attempt(departure: Departure, pauseMillis: number): Effect.Effect<void, BackendError> {
    return Effect.tapCause(
      departure.attempt,
      (cause) => Effect.sync(() => this.repeat(departure, cause, pauseMillis))
    )
  }

  private repeat(departure: Departure, cause: Cause.Cause<BackendError>, pauseMillis: number): void {
    if (this.isClosed || monotonic(this.clock) >= departure.until) return departure.onGivenUp?.(cause)
    const nextPauseMillis = Math.min(2 * pauseMillis, repeatAfterMillisMax)
    const repeat = (): void => {
      if (this.paused.delete(repeat)) this.send(this.attempt(departure, nextPauseMillis))
    }
    this.paused.add(repeat)
    this.pause(Effect.delay(Effect.sync(repeat), Duration.millis(pauseMillis)))
  }
}

export const makeDepartures: Effect.Effect<Departures, never, Scope.Scope> = Effect.gen(function*() {
  const clock = yield* Effect.clockWith(Effect.succeed)
  const attempts = yield* FiberSet.make<void>()
  const run = yield* FiberSet.runtime(attempts)()
  // `attempt` has handled its failure: it repeats the request, or gives up once the entry has expired anyway.
  const send = (attempt: Effect.Effect<void, BackendError>) =>
    void detached(() => run(Effect.interruptible(Effect.ignore(attempt))))
  const pause = yield* makeFork
  const departures = new Departures(clock, send, pause)
  yield* Effect.addFinalizer(() => {
    departures.close()
    const done = Effect.andThen(departures.idle, FiberSet.awaitEmpty(attempts))
    return done.pipe(Effect.interruptible, Effect.timeout(closeWithin), Effect.ignore)
  })
  return departures
})

/** An attempt that sends several items. The next attempt sends only those that the store could not handle. */
export const confirmEach = <Item, Answer extends { readonly _tag: string }>(
  items: ReadonlyArray<Item>,
  send: (items: ReadonlyArray<Item>, attempt: number) => Effect.Effect<ReadonlyArray<Answer | Failed>, BackendError>
): Effect.Effect<void, BackendError> => {
  let unconfirmed = items
  let attempts = 0
  return Effect.suspend(() =>
    Effect.flatMap(send(unconfirmed, ++attempts), (answers) => {
      unconfirmed = unconfirmed.filter((_, i) => answers[i]?._tag === "Failed")
      const failure = answers.find((answer): answer is Failed => answer._tag === "Failed")
      return failure === undefined ? Effect.void : Effect.fail(failure.error)
    })
  )
}

// -------------------------------------------------------------------------------------------------------------- leases

/** A token that leaves one target. */
export interface LeavingToken {
  readonly target: Target
  readonly token: string
  /** How long a lost lease keeps its key unavailable (R48). 0 for a released one. */
  readonly delayMillis: number
  /** Local time until which the store reserves the key. `-Infinity` for not at all. */
  readonly reservedUntil: number
  /** Local time at which the store has forgotten the token in any case. */
  readonly until: number
}

/** More than a process releases while a replica lags behind. */
const recentLeasesMax = 4_000

const copyOf = (leaving: LeavingToken, into: DeepMutable<LeavingToken> | undefined): LeavingToken => {
  const { key, kind } = leaving.target
  if (into === undefined) return { ...leaving, target: { kind, key } }
  into.target.kind = kind
  into.target.key = key
  into.token = leaving.token
  into.delayMillis = leaving.delayMillis
  into.reservedUntil = leaving.reservedUntil
  into.until = leaving.until
  return into
}

export interface LeaseOptions {
  readonly store: Store
  /** Refreshes the waiters of this process for these targets. */
  readonly refreshWaiters: (targets: ReadonlyArray<Target>) => void
  /** Runs in the background until it ends or the service closes. */
  readonly fork: (effect: Effect.Effect<void>) => void
}

/** Takes the tokens of leases and waiters out of the store. */
export class LeaseDepartures {
  /** The released leases whose keys the store still reserves, by token. */
  private readonly reserved = new Map<string, ReadonlyArray<LeavingToken>>()
  /** Ended reservations are removed when the map has doubled, because that visits all of them. */
  private reservedAtSweep = 0
  readonly recent: Recent<LeavingToken>

  constructor(readonly options: LeaseOptions, readonly clock: Clock.Clock, private readonly departures: Departures) {
    this.recent = new Recent(clock, recentLeasesMax, copyOf)
  }

  /**
   * Waits for the answer. Run it uninterruptibly. A failure is repeated in the background. Returns `false` if the store
   * certainly did not know a token any more (R45), even if it refused the leave of another one.
   */
  leaveNow(
    tokens: ReadonlyArray<LeavingToken>,
    first?: ReturnType<Store["leave"]>
  ): Effect.Effect<boolean, BackendError> {
    return Effect.suspend(() => {
      let isKnown = true
      this.noteReservation(tokens)
      const departure = this.departureOf(tokens, () => {
        isKnown = false
      }, first)
      return Effect.matchEffect(this.departures.now(departure), {
        onFailure: (error) => isKnown ? Effect.fail(error) : Effect.succeed(false),
        onSuccess: () => Effect.succeed(isKnown)
      })
    })
  }

  leaveLater(tokens: ReadonlyArray<LeavingToken>): void {
    this.noteReservation(tokens)
    this.departures.later(this.departureOf(tokens))
  }

  /** A caller is about to release a lease in its own fiber. Closing waits until `endRelease` is called. */
  beginRelease(): void {
    this.departures.begin()
  }

  endRelease(): void {
    this.departures.end()
  }

  /** The store has released the tokens, which were held. */
  confirm(tokens: ReadonlyArray<LeavingToken>): void {
    for (const token of tokens) this.recent.add(token)
  }

  /** Repeats the recent requests, because another server may not know them (R41). */
  readonly leaveAgain = (): void => {
    const tokens = this.recent.take()
    for (let i = 0; i < tokens.length; i += maxBatch) {
      this.departures.later(this.departureOf(tokens.slice(i, i + maxBatch)))
    }
  }

  /** Frees a key that the store reserves for the token. Returns whether it was reserved. */
  readonly endReservation = (token: string): boolean => {
    const tokens = this.reserved.get(token)
    if (tokens === undefined) return false
    this.reserved.delete(token)
    this.leaveLater(tokens.map((one) => ({ ...one, reservedUntil: -Infinity })))
    return true
  }

  private departureOf(
    tokens: ReadonlyArray<LeavingToken>,
    onUnknown?: () => void,
    first?: ReturnType<Store["leave"]>
  ): Departure {
    let until = -Infinity
    for (const token of tokens) until = Math.max(until, token.until)
    return {
      until,
      attempt: confirmEach(tokens, (tokens, attempt) => this.send(tokens, attempt, onUnknown, first))
    }
  }

  private send(
    tokens: ReadonlyArray<LeavingToken>,
    attempt: number,
    onUnknown: (() => void) | undefined,
    first: ReturnType<Store["leave"]> | undefined
  ): Effect.Effect<ReadonlyArray<Left | Failed>, BackendError> {
    const { refreshWaiters, store } = this.options
    const now = monotonic(this.clock)
    const answered = attempt === 1 ? first : undefined
    return Effect.map(
      answered ?? store.leave(tokens.map((token) => toLeaveItem(token, now))),
      (answer) => {
        this.settleWhenFree(tokens, now)
        // A later attempt may find the work of an earlier one.
        if (attempt === 1 && answer.some((one) => one._tag === "Left" && one.was === "Unknown")) onUnknown?.()
        // R25: an answer that was lost may have named a waiter of this process as the next holder.
        if (attempt > 1 || answer.some((one) => one._tag === "Left" && one.was === "Unsure")) {
          refreshWaiters(tokens.map(({ target }) => target))
        }
        tokens.forEach((token, i) => {
          if (answer[i]?._tag !== "Failed") this.recent.add(token)
        })
        return answer
      }
    )
  }

  private noteReservation(tokens: ReadonlyArray<LeavingToken>): void {
    const [first] = tokens
    const now = monotonic(this.clock)
    if (first === undefined || !isReserved(first, now)) return
    this.reserved.set(first.token, tokens)
    if (this.reserved.size < 2 * this.reservedAtSweep) return
    for (const [token, [one]] of this.reserved) {
      if (one === undefined || one.reservedUntil <= now) this.reserved.delete(token)
    }
    this.reservedAtSweep = this.reserved.size
  }

  /** Waiters expect the end of the lease, which is later. They would not ask when the key becomes free. */
  private settleWhenFree(tokens: ReadonlyArray<LeavingToken>, now: number): void {
    let millis = 0
    for (const { delayMillis, reservedUntil } of tokens) millis = Math.max(millis, delayMillis, reservedUntil - now)
    if (millis === 0) return
    const { fork, store } = this.options
    const also = tokens.map(({ target }) => target)
    // If this fails, the waiters learn of the free key with their next heartbeat, which reports its own failure.
    fork(Effect.flatMap(sleep(millis + 1), () => Effect.ignore(store.refresh({ items: [], subscribed: true, also }))))
  }
}

const isReserved = ({ delayMillis, reservedUntil }: LeavingToken, now: number): boolean =>
  reservedUntil - now > delayMillis

const toLeaveItem = (leaving: LeavingToken, now: number): LeaveItem => {
  const { delayMillis, reservedUntil, target, token } = leaving
  // Most leases are released, and reserve nothing.
  if (delayMillis === 0 && !isReserved(leaving, now)) return { target, token }
  return {
    target,
    token,
    ...delayMillis > 0 ? { wasLost: true } : {},
    ...isReserved(leaving, now) ? { keepMillis: reservedUntil - now } : {}
  }
}

export const makeLeaseDepartures = (options: LeaseOptions): Effect.Effect<LeaseDepartures, never, Scope.Scope> =>
  Effect.zipWith(
    Effect.clockWith(Effect.succeed),
    makeDepartures,
    (clock, departures) => new LeaseDepartures(options, clock, departures)
  )
