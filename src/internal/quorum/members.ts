/**
 * The members of a quorum: independent servers, each with its own store. Requests go to all members at once, and never
 * wait for one that is away. A member without a connection counts as a no at once. A silent one does after a moment,
 * but only if a majority is quicker: when all are slow, the cause is the network or this process.
 */
import * as Edition from "#edition"
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { BackendError } from "../../DlockError.js"
import { defined } from "../assert.js"
import type { Alarm } from "../engine/alarm.js"
import { monotonic } from "../engine/clock.js"
import * as Limits from "../engine/limits.js"
import type { Fork } from "../helpers.js"
import { lazy } from "../helpers.js"
import * as Errors from "../port/errors.js"
import { messageOf, stacklessError } from "../port/errors.js"
import type { FlightInspection } from "../port/flightStore.js"
import type { Inspection, ServerReport, Target } from "../port/store.js"
import type { Page, Stores } from "../port/stores.js"

export interface Member {
  /** The name for people. */
  readonly name: string
  /** The identity of the server. It is the same in every process, by whatever address that reaches the server. */
  readonly id: () => string
  readonly store: Stores
  /** Whether a command would be sent at once. */
  readonly isOpen: () => boolean
}

/** The answers that arrived until there were enough. */
export interface Answers<A> {
  readonly got: ReadonlyMap<number, A>
  readonly failed: ReadonlyMap<number, BackendError>
}

export interface Question<A> {
  /** The numbers of the members. */
  readonly members: ReadonlyArray<number>
  readonly send: (store: Stores, member: number) => Effect.Effect<A, BackendError>
  /** How long a member can be silent, unless a majority is as slow. */
  readonly withinMillis: number
  /** Whether more answers would change nothing. Defaults to never. */
  readonly isEnough?: (got: ReadonlyMap<number, A>, pending: number) => boolean
  /** Whether to wait for a connection. Otherwise a member without one counts as failed. */
  readonly isPatient?: boolean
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

const failure = (reason: BackendError["reason"], words: string): BackendError =>
  new BackendError({
    operation: "acquire",
    reason,
    outcome: reason === "Timeout" ? "Unknown" : "NotApplied",
    cause: stacklessError(words)
  })

/** The error if fewer than a majority have answered. */
export const silent = lazy(() => failure("Timeout", "too few servers of the quorum have answered"))

export class Members {
  /** Any two majorities share a member. */
  readonly majority: number
  readonly numbers: ReadonlyArray<number>
  /** Members that were silent or refused. They are asked, but not waited for, until they answer in time. */
  private readonly failing = new Map<number, Failing>()
  private isAskingAgain = false
  /** Members that grant nothing new, and until when (R42). They still renew. */
  private readonly shutUntil = new Map<number, number>()
  /** The longest recent response time of each member. */
  private readonly tookMillis: Array<number>
  private readonly refusals: Refusals
  private alarm: Alarm = { notLaterThan: () => {} }
  private readonly waits = new Set<Wait>()
  /** Open once all members have had the time to connect. */
  readonly begun = Latch.makeUnsafe(false)
  /** The callbacks that wait for the result of `measureMajority`. */
  private readonly measuring: Array<(millis: number) => void> = []
  private isClosed = false

  constructor(
    readonly all: ReadonlyArray<Member>,
    readonly clock: Clock.Clock,
    readonly commandTimeoutMillis: number,
    /** Runs in the background until it ends or the store closes. Its first command is sent before this returns. */
    readonly fork: Fork
  ) {
    this.majority = Math.floor(all.length / 2) + 1
    this.numbers = all.map((_, member) => member)
    this.tookMillis = all.map(() => 0)
    this.refusals = new Refusals(() => this.now(), fork)
  }

  /**
   * Connects to all members. After the first has answered, callers wait a moment for the others. Otherwise the first
   * callers would queue at another member than all later ones.
   */
  begin(alarm: Alarm): void {
    this.alarm = alarm
    const open = Effect.sync(() => void Latch.openUnsafe(this.begun))
    const openSoon = Effect.sync(() => this.fork(Effect.delay(open, Duration.millis(Limits.firstContactMillis))))
    const connected = this.ask({
      members: this.numbers,
      send: ({ servers }) => Effect.ensuring(servers, openSoon),
      withinMillis: this.commandTimeoutMillis,
      isPatient: true
    })
    this.fork(Effect.andThen(connected, open))
  }

  /** Ends all waits. Later, no answer and no alarm would end them. */
  close(): void {
    this.isClosed = true
    Latch.openUnsafe(this.begun)
    for (const wait of this.waits) wait.onDue()
  }

  now(): number {
    return monotonic(this.clock)
  }

  /** How long a member can be silent before that may count as a no. It is longer if a majority is slow. */
  patienceMillis(ttlMillis: number): number {
    return Math.min(this.commandTimeoutMillis, Limits.silentMemberMillis(ttlMillis, this.usualMillis()))
  }

  /** How long a majority has taken recently. */
  private usualMillis(): number {
    return defined([...this.tookMillis].sort((a, b) => a - b)[this.majority - 1], "a quorum has members")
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
    const willing = this.willing(key)
    const ready = this.orderOf(key).filter((member) => this.isReady(member) && willing.includes(member))
    return ready.find((member) => !this.isInGrace(member)) ?? ready[0]
  }

  /**
   * The members that do not refuse the key for good. If they are too few, all members, so that their errors reach the
   * caller.
   */
  private willing(key: string): ReadonlyArray<number> {
    const willing = this.numbers.filter((member) => !this.refusals.has(member, key))
    return willing.length >= this.majority ? willing : this.numbers
  }

  /** Records that a member refuses the key for good. Returns whether a majority can still grant it. */
  refuse(member: number, key: string): boolean {
    this.refusals.add(member, key)
    return !this.willing(key).includes(member)
  }

  /** Logs that a member refuses for good. Callers do not notice that while a majority is left. */
  warn(member: number, error: BackendError): void {
    this.refusals.warn(this.at(member).name, error)
  }

  /** Why too few members answered. An error that only the user can fix comes first. */
  whyFew(key: string, { failed }: Pick<Answers<unknown>, "failed">): BackendError {
    let why = silent()
    for (const [member, error] of failed) {
      if (error.reason !== "Refused") why = error
      else if (!this.refuse(member, key)) return Errors.mayHaveRun(error)
    }
    return Errors.mayHaveRun(why)
  }

  private isInGrace(member: number): boolean {
    return (this.shutUntil.get(member) ?? -Infinity) > this.now()
  }

  /** Records that a member grants nothing new for a while. Returns whether another member does. */
  noteGrace(member: number, millis: number): boolean {
    this.shutUntil.set(member, this.now() + millis)
    return this.numbers.some((other) => this.isReady(other) && !this.isInGrace(other))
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
   * Asks several members. Waits until the answers are enough, all ready members have answered, or the time has passed.
   */
  ask<A>(question: Question<A>): Effect.Effect<Answers<A>> {
    const { isEnough = () => false, isPatient = false, members, send, withinMillis } = question
    return Edition.callback<Answers<A>>((resume) => {
      const [got, failed] = [new Map<number, A>(), new Map<number, BackendError>()]
      const askedAt = this.now()
      const unanswered = () => members.filter((member) => !got.has(member) && !failed.has(member))
      const settle = (): void => {
        if (this.waits.delete(wait)) resume(Effect.succeed({ got: new Map(got), failed: new Map(failed) }))
      }
      const shorten = (until: number): void => {
        wait.until = Math.min(wait.until, until)
        this.alarm.notLaterThan(wait.until)
      }
      const onAnswer = (): void => {
        const pending = unanswered().filter((member) => isPatient || this.isReady(member)).length
        if (pending === 0 || isEnough(got, pending)) settle()
        else if (got.size >= this.majority && this.waits.has(wait)) shorten(this.now() + withinMillis)
      }
      let hasMeasured = isPatient
      const wait: Wait = {
        until: askedAt + withinMillis,
        isLate: false,
        onDue: () => {
          if (hasMeasured || got.size >= this.majority || this.isClosed) {
            for (const member of unanswered()) {
              this.fail(member, failure("Timeout", `${this.at(member).name} gave no answer`), withinMillis)
            }
            return settle()
          }
          hasMeasured = true
          wait.isLate = false
          wait.until = askedAt + this.commandTimeoutMillis
          this.measureMajority((millis) => shorten(askedAt + Limits.slowerThanMajority * millis))
        }
      }
      for (const member of members) {
        const one = this.at(member)
        if (this.isClosed) {
          failed.set(member, Errors.closed())
        } else if (isPatient || one.isOpen()) {
          const asked = this.record(member, send(one.store, member), question, askedAt, { got, failed }, onAnswer)
          this.fork(asked, { forCaller: true })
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
  ring(): number {
    const now = this.now()
    let next = Infinity
    for (const wait of this.waits) {
      if (wait.until <= now && wait.isLate) wait.onDue()
      if (!this.waits.has(wait)) continue
      if (wait.until <= now) {
        // This process may have been busy, so it reads pending answers first.
        wait.isLate = true
        wait.until = now + Limits.readMillis
      }
      next = Math.min(next, wait.until)
    }
    return next
  }

  private record<A>(
    member: number,
    answer: Effect.Effect<A, BackendError>,
    { isPatient = false, withinMillis }: Pick<Question<A>, "isPatient" | "withinMillis">,
    askedAt: number,
    { failed, got }: { readonly got: Map<number, A>; readonly failed: Map<number, BackendError> },
    onAnswer: () => void
  ): Effect.Effect<void> {
    return Effect.matchCause(answer, {
      onSuccess: (value) => {
        const took = this.now() - askedAt
        // The time for a connection says nothing about response times.
        if (!isPatient) {
          this.tookMillis[member] = Math.max(
            took,
            0.9 * defined(this.tookMillis[member], "each member has a response time")
          )
        }
        // A member that is always late is asked, but never waited for.
        if (took <= withinMillis || took <= Limits.slowerThanMajority * this.usualMillis()) this.failing.delete(member)
        got.set(member, value)
        onAnswer()
      },
      onFailure: (cause) => {
        const error = Errors.ofCause(cause)
        // A final refusal concerns the key or the rights of the user, not the member.
        if (error.reason === "Refused") this.warn(member, error)
        else if (error.cause !== Errors.givenUp) this.fail(member, error, withinMillis)
        failed.set(member, error)
        onAnswer()
      }
    })
  }

  private fail(member: number, error: BackendError, withinMillis: number): void {
    this.failing.set(member, { error, withinMillis })
    if (this.isAskingAgain) return
    this.isAskingAgain = true
    this.fork(this.askAgain)
  }

  /** Asks the failing members again. No other request may do so, because a flight asks only one member. */
  private readonly askAgain: Effect.Effect<void> = Effect.suspend(() => {
    const asked = Array.from(
      this.failing,
      ([member, { withinMillis }]) => this.ask({ members: [member], send: ({ servers }) => servers, withinMillis })
    )
    this.isAskingAgain = asked.length > 0
    return this.isAskingAgain
      ? Effect.andThen(Effect.all(asked, { concurrency: "unbounded" }), this.askAgain)
      : Effect.void
  }).pipe(Effect.delay(Duration.millis(Limits.askMemberAgainMillis)))

  /**
   * Waits until a majority can be asked for the key. Fails if a majority refuses, or is not there within
   * `commandTimeout`.
   */
  ready(key = ""): Effect.Effect<void, BackendError> {
    return Effect.suspend(() => {
      const until = this.now() + this.commandTimeoutMillis
      return Effect.flatMap(this.begun.await, () => {
        const willing = this.willing(key)
        const isMajority = willing.filter((member) => this.isReady(member)).length >= this.majority
        return isMajority ? Effect.void : this.gather(willing, Math.max(until - this.now(), Limits.firstContactMillis))
      })
    })
  }

  /**
   * Runs an attempt that the engine repeats if it `isGone`. If it has used up `commandTimeout` by then, it fails
   * instead, because the next one would wait as long for a majority (G54).
   */
  attempt<A>(attempt: Effect.Effect<A, BackendError>, isGone: (answer: A) => boolean): Effect.Effect<A, BackendError> {
    const until = this.now() + this.commandTimeoutMillis
    return Effect.flatMap(
      attempt,
      (answer) => isGone(answer) && this.now() >= until ? Effect.fail(silent()) : Effect.succeed(answer)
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

  private gather(willing: ReadonlyArray<number>, withinMillis: number): Effect.Effect<void, BackendError> {
    const refusal = [...this.failing.values()].find(({ error }) => error.reason === "RefusedForNow")?.error
    const connected = this.ask({
      members: willing,
      send: ({ servers }) => servers,
      withinMillis,
      isEnough: (got) => got.size >= this.majority,
      isPatient: true
    })
    return Effect.flatMap(connected, ({ got }) => {
      if (got.size >= this.majority) return refusal === undefined ? Effect.void : Effect.fail(refusal)
      const missing = this.all.filter((_, member) => !got.has(member)).map(({ name }) => name)
      return Effect.fail(
        failure(
          "Unreachable",
          `${got.size} of ${this.all.length} servers can be reached. Missing: ${missing.join(", ")}`
        )
      )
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

/**
 * Remembers which members refuse a key for good, because a right is missing or the key has another type. Such a member
 * has no vote on the key, and no caller queues there.
 */

/** The most refusals to remember. In practice there are fewer keys that a member refuses for good. */
const refusedMax = 4_000

export class Refusals {
  /** By member and key, the local time until which the refusal counts. */
  private readonly until = new Map<string, number>()
  private readonly warnedOf = new Set<string>()

  constructor(readonly now: () => number, readonly fork: (effect: Effect.Effect<void>) => void) {}

  add(member: number, key: string): void {
    const [now, name] = [this.now(), `${member} ${key}`]
    // In the order in which they end.
    for (const [first, until] of this.until) {
      if (until > now && this.until.size < refusedMax) break
      this.until.delete(first)
    }
    this.until.delete(name)
    this.until.set(name, now + Limits.refusalMillis)
  }

  has(member: number, key: string): boolean {
    return (this.until.get(`${member} ${key}`) ?? -Infinity) > this.now()
  }

  /** Logs once for each server and kind of refusal. The message may contain the line of a script. */
  warn(server: string, { cause }: BackendError): void {
    const words = messageOf(cause)
    const name = `${server} ${words.split(" ", 1)[0]}`
    if (this.warnedOf.has(name)) return
    this.warnedOf.add(name)
    const what = `The quorum has no vote of the server ${server}, which refuses: ${words}`
    this.fork(Effect.annotateLogs(Effect.logWarning(what), { package: "effect-dlock" }))
  }
}

/** Asks all members, and fails if fewer than a majority answer. */
const askAll = <A>(
  members: Members,
  key: string,
  send: (store: Stores) => Effect.Effect<A, BackendError>
): Effect.Effect<Answers<A>, BackendError> => {
  const asked = members.ask({ members: members.numbers, send, withinMillis: Limits.minorityMillis })
  return Effect.andThen(
    members.ready(key),
    Effect.flatMap(
      asked,
      (answers) =>
        answers.got.size >= members.majority ? Effect.succeed(answers) : Effect.fail(members.whyFew(key, answers))
    )
  )
}

export const askMajority = <A>(
  members: Members,
  { key }: { readonly key: string },
  send: (store: Stores) => Effect.Effect<A, BackendError>
): Effect.Effect<ReadonlyMap<number, A>, BackendError> => Effect.map(askAll(members, key, send), ({ got }) => got)

/** What each member reports about itself, or why it does not. */
export const reports = (members: Members): Effect.Effect<ReadonlyArray<ServerReport>, BackendError> =>
  Effect.map(
    askAll(members, "", ({ servers }) => servers),
    ({ failed, got }) =>
      members.all.flatMap(({ name }, member): ReadonlyArray<ServerReport> => {
        const failure = failed.get(member)?.cause
        return got.get(member) ?? [{
          address: name,
          version: "unknown",
          isReplica: false,
          evictsBy: undefined,
          failure: failure instanceof Error ? failure.message : `${name} gave no answer`
        }]
      })
  )

/**
 * Whether a majority can be reached, given that one member has answered. The answer of a single server is outdated if
 * the others were lost. Fails if a majority refuses for good.
 */
export const isMajorityWith = (
  members: Members,
  answered: number,
  target: Target,
  ttlMillis: number
): Effect.Effect<boolean, BackendError> => {
  const isMajority = (got: ReadonlyMap<number, unknown>) => 1 + got.size >= members.majority
  const asked = members.ask({
    members: members.numbers.filter((member) => member !== answered),
    send: (store) => store.inspect(target),
    withinMillis: members.patienceMillis(ttlMillis),
    isEnough: isMajority
  })
  return Effect.flatMap(asked, (answers) => {
    if (isMajority(answers.got)) return Effect.succeed(true)
    const error = members.whyFew(target.key, answers)
    return error.reason === "Refused" ? Effect.fail(error) : Effect.succeed(false)
  })
}

/**
 * Merges the inspections of all members. The result has every holder that a member knows, with the names of those
 * members.
 */
export const mergeInspections = (
  members: Members,
  { key }: Target,
  got: ReadonlyMap<number, Inspection>
): Inspection => {
  const all = members.orderOf(key).flatMap((member) => {
    const seen = got.get(member)
    return seen === undefined ? [] : [{ name: members.at(member).name, seen }]
  })
  const holders = new Map<number, Inspection["holders"][number]>()
  for (const { name, seen } of all) {
    for (const holder of seen.holders) {
      const { isKept = true, remainingMillis = 0, servers = [] } = holders.get(holder.fence) ?? {}
      holders.set(holder.fence, {
        ...holder,
        remainingMillis: Math.max(remainingMillis, holder.remainingMillis),
        isKept: isKept && holder.isKept,
        servers: [...servers, name]
      })
    }
  }
  const most = (numbers: ReadonlyArray<number>): number => Math.max(0, ...numbers)
  return {
    limit: defined(all[0], "a majority has answered").seen.limit,
    used: most(all.map(({ seen }) => seen.used)),
    waiting: all.reduce((sum, { seen }) => sum + seen.waiting, 0),
    lastFence: most(all.map(({ seen }) => seen.lastFence)),
    holders: [...holders.values()]
  }
}

/** Merges the inspections of a flight. Several members have it if processes see different servers. */
export const mergeFlights = (
  members: Members,
  id: string,
  got: ReadonlyMap<number, FlightInspection>
): FlightInspection => {
  const all = members.orderOf(id).flatMap((member) => got.get(member) ?? [])
  return {
    leader: all.find(({ leader }) => leader !== undefined)?.leader,
    followers: all.reduce((sum, { followers }) => sum + followers, 0)
  }
}

/** Lists names, one member after the other. A majority has each lock, so a minority can be missing. */
export const namesOf = (members: Members, from: string): Effect.Effect<Page, BackendError> =>
  Effect.suspend(() => {
    const [first = "", second = "", cursor = ""] = from.split(" ")
    const [member, skippedBefore] = [Number(first), Number(second)]
    const asked = members.ask({
      members: [member],
      send: (store) => store.names(cursor),
      withinMillis: members.commandTimeoutMillis
    })
    const page = Effect.flatMap(asked, ({ failed, got }) => {
      const { names = [], next } = got.get(member) ?? {}
      if (next !== undefined) return Effect.succeed({ names, next: `${member} ${skippedBefore} ${next}` })
      const skipped = got.has(member) ? skippedBefore : skippedBefore + 1
      return members.all.length - skipped < members.majority
        ? Effect.fail(failed.get(member) ?? silent())
        : Effect.succeed({ names, next: member + 1 < members.all.length ? `${member + 1} ${skipped}` : undefined })
    })
    return Effect.andThen(members.ready(), page)
  })
