/**
 * The members of a quorum: independent servers, each with its own store. Requests go to all members at once, and never
 * wait for one that is down. A member without a connection counts as a no at once. A silent one does after a moment,
 * but only if a majority is quicker: when all are slow, the cause is the network or this process.
 */
import * as Edition from "#edition"
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { BackendError } from "../../DlockError.js"
import { defined } from "../diagnostics/assert.js"
import * as Errors from "../port/errors.js"
import { stacklessError } from "../port/errors.js"
import type { Stores } from "../port/stores.js"
import type { Fork } from "../runtime/fibers.js"
import type { Alarm } from "../timing/alarm.js"
import { monotonic } from "../timing/clock.js"
import * as Limits from "../timing/limits.js"
import { paused } from "../util/evidence.js"
import { lazy } from "../util/values.js"
import { Refusals } from "./refusals.js"

export interface Member {
  /** For display. */
  readonly name: string
  /** The identity of the server. It is the same in every process, by whatever address that reaches the server. */
  readonly id: () => string
  readonly store: Stores
  /** Whether a command would be sent at once. */
  readonly isOpen: () => boolean
}

/** The replies that had arrived when the wait ended, by member. */
export interface Answers<A> {
  readonly received: ReadonlyMap<number, A>
  readonly failed: ReadonlyMap<number, BackendError>
}

export interface Broadcast<A> {
  /** The indices of the members to send to. */
  readonly members: ReadonlyArray<number>
  readonly send: (store: Stores, member: number) => Effect.Effect<A, BackendError>
  /** How long a member can be silent, unless a majority is as slow. */
  readonly withinMillis: number
  /** Whether more answers would change nothing. Defaults to never. */
  readonly isEnough?: (received: ReadonlyMap<number, A>, pending: number) => boolean
  /** Whether to wait for a connection. Otherwise a member without one counts as failed. */
  readonly waitsForConnection?: boolean
}

interface Failing {
  readonly error: BackendError
  /** How long the member had for its answer. */
  readonly withinMillis: number
}

/** A request that waits for answers. */
interface Wait {
  until: number
  isLate: boolean
  /** Ends the wait, or moves `until`. */
  readonly onDue: () => void
}

const failure = (reason: BackendError["reason"], message: string): BackendError =>
  new BackendError({
    operation: "acquire",
    reason,
    outcome: reason === "Timeout" ? "Unknown" : "NotApplied",
    cause: stacklessError(message)
  })

const tooFew = "too few quorum servers answered"

/** Each renewal asks for it before it counts its votes, so it is made once. */
const tooFewAnswers = lazy(() => failure("Timeout", tooFew))

export class Members {
  /** Any two majorities share a member. */
  readonly majority: number
  readonly indices: ReadonlyArray<number>
  /**
   * Members that were silent or refused. They still get requests, but nobody waits for them until they answer in time.
   */
  private readonly failing = new Map<number, Failing>()
  private isProbing = false
  /** Members that grant nothing new, and until when (R42, restart grace). They still renew. */
  private readonly graceUntil = new Map<number, number>()
  /** The longest recent response time of each member. */
  private readonly latencyMillis: Array<number>
  private readonly refusals: Refusals
  private alarm: Alarm = { notLaterThan: () => {} }
  private readonly waits = new Set<Wait>()
  /** Open once all members have had the time to connect. */
  readonly started = Latch.makeUnsafe(false)
  /** The callbacks that wait for the result of `measureMajority`. */
  private readonly measuring: Array<(millis: number) => void> = []
  private isClosed = false
  /** The last time that this process has not run for a while. */
  private pause = { millis: 0, endedAt: -Infinity }

  constructor(
    readonly all: ReadonlyArray<Member>,
    readonly clock: Clock.Clock,
    readonly commandTimeoutMillis: number,
    /** Runs in the background until it ends or the store closes. Its first command is sent before this returns. */
    readonly fork: Fork
  ) {
    this.majority = Math.floor(all.length / 2) + 1
    this.indices = all.map((_, member) => member)
    this.latencyMillis = all.map(() => 0)
    this.refusals = new Refusals(() => this.now(), fork)
  }

  /**
   * Connects to all members. After the first has answered, callers wait a moment for the others. Otherwise the first
   * callers could pick a different anchor than all later ones.
   */
  start(alarm: Alarm): void {
    this.alarm = alarm
    const open = Effect.sync(() => void Latch.openUnsafe(this.started))
    const openSoon = Effect.sync(() => this.fork(Effect.delay(open, Duration.millis(Limits.startupWaitMillis))))
    const connected = this.broadcast({
      members: this.indices,
      send: ({ servers }) => Effect.ensuring(servers, openSoon),
      withinMillis: this.commandTimeoutMillis,
      waitsForConnection: true
    })
    this.fork(Effect.andThen(connected, open))
  }

  /** Ends all waits. After the scope has closed, neither a reply nor the alarm would end them. */
  close(): void {
    this.isClosed = true
    Latch.openUnsafe(this.started)
    for (const wait of this.waits) wait.onDue()
  }

  now(): number {
    return monotonic(this.clock)
  }

  /**
   * How long a member can be silent before that may count as a no. It is longer if a majority is slow. A call can meet
   * each member of a silent minority in turn, and must reach the next one before its `commandTimeout` ends.
   */
  memberTimeoutMillis(ttlMillis: number): number {
    const shareMillis = this.commandTimeoutMillis / this.majority
    return Math.min(shareMillis, Limits.silentMemberMillis(ttlMillis, this.majorityLatencyMillis()))
  }

  /** The recent latency of the fastest majority. */
  private majorityLatencyMillis(): number {
    return defined([...this.latencyMillis].sort((a, b) => a - b)[this.majority - 1], "a quorum has members")
  }

  at(member: number): Member {
    return defined(this.all[member], "the number belongs to a member of the quorum")
  }

  isOpen(member: number): boolean {
    return this.at(member).isOpen()
  }

  /** Whether the member is connected, and answered the last request in time. */
  isReady(member: number): boolean {
    return this.isOpen(member) && !this.failing.has(member)
  }

  /**
   * The member where a token queues: the first one, in the order of the key, that grants new locks. If none does, the
   * first one that is ready.
   */
  anchorOf(key: string): number | undefined {
    const ready = this.readyFor(key)
    return ready.find((member) => !this.isInGrace(member)) ?? ready[0]
  }

  /**
   * The member that keeps a flight: the first one that is ready, in the order of the id. A grace must not count here,
   * because a process learns of it only from its own locks, so processes would choose different members.
   */
  keeperOf(id: string): number | undefined {
    return this.readyFor(id)[0]
  }

  private readyFor(key: string): ReadonlyArray<number> {
    const eligible = this.eligible(key)
    return this.orderOf(key).filter((member) => this.isReady(member) && eligible.includes(member))
  }

  /**
   * The members that do not refuse the key permanently. If they are too few, all members, so that their errors reach
   * the caller.
   */
  private eligible(key: string): ReadonlyArray<number> {
    const eligible = this.indices.filter((member) => !this.refusals.has(member, key))
    return eligible.length >= this.majority ? eligible : this.indices
  }

  /** Records that a member refuses the key permanently. Returns whether a majority can still grant it. */
  refuse(member: number, key: string): boolean {
    this.refusals.add(member, key)
    return !this.eligible(key).includes(member)
  }

  /** Logs that a member refuses permanently. Callers do not notice that while a majority is left. */
  warn(member: number, error: BackendError): void {
    this.refusals.warn(this.at(member).name, error)
  }

  /** The error if fewer than a majority have answered. */
  tooFewAnswers(): BackendError {
    return this.wasPaused() ? failure("Timeout", this.withPause(tooFew)) : tooFewAnswers()
  }

  private wasPaused(): boolean {
    return this.pause.endedAt > this.now() - this.commandTimeoutMillis
  }

  /** The members may have been ready to answer while this process was not running. */
  private withPause(message: string): string {
    return this.wasPaused() ? `${message}. ${paused("This process", this.pause.millis)}` : message
  }

  /** Why too few members answered. An error that only the user can fix comes first. */
  noQuorumError(key: string, { failed }: Pick<Answers<unknown>, "failed">): BackendError {
    let why = this.tooFewAnswers()
    for (const [member, error] of failed) {
      if (error.reason !== "Refused") why = error
      else if (!this.refuse(member, key)) return Errors.mayHaveRun(error)
    }
    return Errors.mayHaveRun(why)
  }

  private isInGrace(member: number): boolean {
    return (this.graceUntil.get(member) ?? -Infinity) > this.now()
  }

  /** Records that a member grants nothing new for a while. Returns whether another member does. */
  noteGrace(member: number, millis: number): boolean {
    this.graceUntil.set(member, this.now() + millis)
    return this.indices.some((other) => this.isReady(other) && !this.isInGrace(other))
  }

  /**
   * The order of the members for a key, the same in every process. Different keys have different orders, which spreads
   * the queues.
   */
  orderOf(key: string): ReadonlyArray<number> {
    const places = this.all.map(({ id }, member) => ({ member, place: hash(`${id()} ${key}`) }))
    return places.sort((a, b) => a.place - b.place).map(({ member }) => member)
  }

  /** The first member in the order of the key, whether or not it is ready. */
  firstOf(key: string): number {
    return defined(this.orderOf(key)[0], "a quorum has members")
  }

  /**
   * Sends a request to several members. Waits until the replies are enough, all ready members have answered, or the
   * time has passed.
   */
  broadcast<A>(request: Broadcast<A>): Effect.Effect<Answers<A>> {
    const { isEnough = () => false, waitsForConnection = false, members, send, withinMillis } = request
    return Edition.callback<Answers<A>>((resume) => {
      const [received, failed] = [new Map<number, A>(), new Map<number, BackendError>()]
      const sentAt = this.now()
      const unanswered = () => members.filter((member) => !received.has(member) && !failed.has(member))
      const settle = (): void => {
        if (this.waits.delete(wait)) resume(Effect.succeed({ received: new Map(received), failed: new Map(failed) }))
      }
      const shorten = (until: number): void => {
        wait.until = Math.min(wait.until, Math.max(until, this.now()))
        this.alarm.notLaterThan(wait.until)
      }
      const onAnswer = (): void => {
        const pending = unanswered().filter((member) => waitsForConnection || this.isReady(member)).length
        if (pending === 0 || isEnough(received, pending)) settle()
        else if (received.size >= this.majority && this.waits.has(wait)) shorten(this.now() + withinMillis)
      }
      let hasMeasured = waitsForConnection
      const wait: Wait = {
        until: sentAt + withinMillis,
        isLate: false,
        onDue: () => {
          if (hasMeasured || received.size >= this.majority || this.isClosed) {
            for (const member of unanswered()) {
              this.fail(member, failure("Timeout", `${this.at(member).name} did not answer`), withinMillis)
            }
            return settle()
          }
          hasMeasured = true
          wait.isLate = false
          wait.until = sentAt + this.commandTimeoutMillis
          this.measureMajority((millis) => shorten(sentAt + Limits.slowerThanMajority * millis))
        }
      }
      for (const member of members) {
        const one = this.at(member)
        if (this.isClosed) {
          failed.set(member, Errors.closed())
        } else if (waitsForConnection || one.isOpen()) {
          const sent = this.record(member, send(one.store, member), request, sentAt, { received, failed }, onAnswer)
          this.fork(sent, { forCaller: true })
        } else {
          failed.set(member, failure("Unreachable", `there is no connection to ${one.name}`))
        }
      }
      // An answer can end the wait from now on.
      this.waits.add(wait)
      this.alarm.notLaterThan(wait.until)
      onAnswer()
      return Effect.sync(() => void this.waits.delete(wait))
    })
  }

  /** Measures how long a majority takes to answer now. Requests share a measurement, because thousands can be late. */
  private measureMajority(onMeasured: (millis: number) => void): void {
    if (this.measuring.push(onMeasured) > 1) return
    const sentAt = this.now()
    // A failure also ends the measurement. The request that is late reports its own.
    this.fork(Effect.map(this.untilMajority(({ servers }) => Effect.ignore(servers)), () => {
      for (const onMeasured of this.measuring.splice(0)) onMeasured(this.now() - sentAt)
    }))
  }

  /** Ends the waits whose time has passed. Returns when to run next. */
  onAlarm(): number {
    const now = this.now()
    let next = Infinity
    for (const wait of this.waits) {
      const millis = now - wait.until
      if (Limits.isNotablePause(millis, this.commandTimeoutMillis)) this.pause = { millis, endedAt: now }
      if (wait.until <= now && wait.isLate) wait.onDue()
      if (!this.waits.has(wait)) continue
      if (wait.until <= now) {
        // This process may have been busy, so it reads pending answers first.
        wait.isLate = true
        wait.until = now + Limits.socketReadMillis
      }
      next = Math.min(next, wait.until)
    }
    return next
  }

  private record<A>(
    member: number,
    answer: Effect.Effect<A, BackendError>,
    { waitsForConnection = false, withinMillis }: Pick<Broadcast<A>, "waitsForConnection" | "withinMillis">,
    sentAt: number,
    { failed, received }: { readonly received: Map<number, A>; readonly failed: Map<number, BackendError> },
    onAnswer: () => void
  ): Effect.Effect<void> {
    return Effect.matchCause(answer, {
      onSuccess: (value) => {
        const took = this.now() - sentAt
        // The time spent waiting for a connection says nothing about response times.
        if (!waitsForConnection) {
          this.latencyMillis[member] = Math.max(
            took,
            0.9 * defined(this.latencyMillis[member], "each member has a response time")
          )
        }
        // A member that is always late gets requests, but is never waited for.
        if (took <= withinMillis || took <= Limits.slowerThanMajority * this.majorityLatencyMillis()) {
          this.failing.delete(member)
        }
        received.set(member, value)
        onAnswer()
      },
      onFailure: (cause) => {
        const error = Errors.ofCause(cause)
        // A permanent refusal concerns the key or the permissions of the user, not the member.
        if (error.reason === "Refused") this.warn(member, error)
        else if (error.cause !== Errors.givenUp) this.fail(member, error, withinMillis)
        failed.set(member, error)
        onAnswer()
      }
    })
  }

  private fail(member: number, error: BackendError, withinMillis: number): void {
    this.failing.set(member, { error, withinMillis })
    if (this.isProbing) return
    this.isProbing = true
    this.fork(this.probeFailing)
  }

  /**
   * Probes the failing members until they recover. Other traffic may never reach them, because a flight uses only one
   * member.
   */
  private readonly probeFailing: Effect.Effect<void> = Effect.suspend(() => {
    const sent = Array.from(
      this.failing,
      ([member, { withinMillis }]) =>
        this.broadcast({ members: [member], send: ({ servers }) => servers, withinMillis })
    )
    this.isProbing = sent.length > 0
    return this.isProbing
      ? Effect.andThen(Effect.all(sent, { concurrency: "unbounded" }), this.probeFailing)
      : Effect.void
  }).pipe(Effect.delay(Duration.millis(Limits.probeMemberEveryMillis)))

  /**
   * Waits until a majority is available for the key. Fails if a majority refuses, or is not reachable within
   * `commandTimeout`.
   */
  ready(key = ""): Effect.Effect<void, BackendError> {
    return Effect.suspend(() => {
      const until = this.now() + this.commandTimeoutMillis
      return Effect.flatMap(this.started.await, () => {
        const eligible = this.eligible(key)
        const isMajority = eligible.filter((member) => this.isReady(member)).length >= this.majority
        return isMajority
          ? Effect.void
          : this.awaitMajority(eligible, Math.max(until - this.now(), Limits.startupWaitMillis))
      })
    })
  }

  /**
   * Runs an attempt that the engine repeats if it `isGone`. If it has used up `commandTimeout` by then, it fails
   * instead, because the next one would wait as long for a majority (G54, timeouts).
   */
  attempt<A>(attempt: Effect.Effect<A, BackendError>, isGone: (answer: A) => boolean): Effect.Effect<A, BackendError> {
    const until = this.now() + this.commandTimeoutMillis
    return Effect.flatMap(
      attempt,
      (answer) => isGone(answer) && this.now() >= until ? Effect.fail(this.tooFewAnswers()) : Effect.succeed(answer)
    )
  }

  /** Waits until a majority of stores has finished. A slow one does not count as silent, because this can take long. */
  untilMajority(run: (store: Stores) => Effect.Effect<void>): Effect.Effect<void> {
    return Edition.callback<void>((resume) => {
      if (this.isClosed) return resume(Effect.void)
      const end = (): void => {
        if (this.waits.delete(wait)) resume(Effect.void)
      }
      const wait: Wait = { until: Infinity, isLate: false, onDue: end }
      this.waits.add(wait)
      let missing = this.majority
      const done = Effect.sync(() => --missing === 0 ? end() : undefined)
      for (const { store } of this.all) this.fork(Effect.andThen(run(store), done))
    })
  }

  private awaitMajority(eligible: ReadonlyArray<number>, withinMillis: number): Effect.Effect<void, BackendError> {
    const refusal = [...this.failing.values()].find(({ error }) => error.reason === "RefusedForNow")?.error
    const connected = this.broadcast({
      members: eligible,
      send: ({ servers }) => servers,
      withinMillis,
      isEnough: (received) => received.size >= this.majority,
      waitsForConnection: true
    })
    return Effect.flatMap(connected, ({ received }) => {
      if (received.size >= this.majority) return refusal === undefined ? Effect.void : Effect.fail(refusal)
      const missing = this.all.filter((_, member) => !received.has(member)).map(({ name }) => name)
      const message = `${received.size} of ${this.all.length} servers can be reached. Missing: ${missing.join(", ")}`
      return Effect.fail(failure("Unreachable", this.withPause(message)))
    })
  }
}

/** FNV-1a, with one more mix of its bits. Without it, similar names would always have the same order. */
const hash = (text: string): number => {
  let bits = 0x811c9dc5
  for (let at = 0; at < text.length; at++) bits = Math.imul(bits ^ text.charCodeAt(at), 0x01000193)
  bits = Math.imul(bits ^ (bits >>> 15), 0x2c1b3c6d)
  return (bits ^ (bits >>> 13)) >>> 0
}
