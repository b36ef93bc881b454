/**
 * Lets callers in all processes share one run of a job. It assigns the states of `flightMachine.ts` and runs their
 * actions. A flight is one run of a job, for all callers of its id.
 *
 * Invariants:
 * - Only `enter` assigns a state. The state is set, indexed and scheduled before the first of its actions runs, because
 *   a caller that an action resumes can call the engine at once.
 * - A flight that has a job, or may get one, is the open flight of its id. So an id has one at most (R31, one job at a
 *   time), even if the job runs for this process alone.
 */
import * as Edition from "#edition"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { BackendError } from "../../DlockError.js"
import { assert, defined } from "../assert.js"
import type { Alarm } from "../engine/alarm.js"
import { makeAlarm } from "../engine/alarm.js"
import { monotonic } from "../engine/clock.js"
import type { Scheduled } from "../engine/heap.js"
import { makeHeap } from "../engine/heap.js"
import { Prober } from "../engine/prober.js"
import { Recent } from "../engine/recent.js"
import type { RetryQueue } from "../engine/retryQueue.js"
import { makeRetryQueue } from "../engine/retryQueue.js"
import { groupBy, makeFork } from "../helpers.js"
import * as Errors from "../port/errors.js"
import type { FinishAnswer, FlightAnswer, FlightEvent, FlightStore, JoinAnswer } from "../port/flightStore.js"
import { maxBatch } from "../port/store.js"
import { metrics, unexpectedMessage } from "../telemetry.js"
import type { Tokens } from "../tokens.js"
import type { Caller, OnStart } from "./caller.js"
import { assign, isCleared, needsClearance } from "./caller.js"
import { interruptWhenInterruptible } from "./cancelJob.js"
import * as Machine from "./flightMachine.js"
import type {
  FlightAction,
  FlightInput,
  FlightMoment,
  FlightState,
  FlightTerms,
  FlightTransition,
  JobResult,
  SharedOutcome
} from "./flightMachine.js"
import { isSuccess } from "./payload.js"

export interface FlightOptions {
  readonly store: FlightStore
  readonly commandTimeoutMillis: number
  readonly tokens: Tokens
  /** The payload for followers whose leader could not store the outcome (R38, refused outcomes). */
  readonly refused: string
  /** The payload of a job that was interrupted by something other than this engine. */
  readonly interrupted: string
  /** Turns an error of the store into the one that all callers get. */
  readonly toPublicError: (error: BackendError) => BackendError
}

/** How many steps of flights are on the stack. */
let depth = 0
const depthMax = 32

/**
 * For code that a step starts or resumes: yields first if the stack is deep. A store can answer at once, so a chain of
 * jobs that call `fanout` would overflow it.
 */
export const onShallowStack = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  depth > depthMax ? Effect.andThen(Effect.yieldNow, effect) : effect

export class Flights {
  /**
   * By id, the flight that new callers join. It belongs to all processes, or to this one alone if the store was down.
   */
  readonly open = new Map<string, Flight>()
  /** By the token that the store knows. */
  readonly byToken = new Map<string, Flight>()
  readonly live = new Set<Flight>()
  /**
   * By id, the token of a finish that the store has not answered yet. A join of the id must not overtake it (R37, never
   * following oneself).
   */
  readonly finishing = new Map<string, string>()
  readonly schedule = makeHeap<Flight>()
  /** Checks that messages arrive while a follower depends on them. */
  readonly prober: Prober
  readonly store: FlightStore
  alarm: Alarm = { notLaterThan: () => {} }
  subscribed = false
  closed = false
  /** The number of the latest call. Unlike a time, it orders calls also under a clock that stands still. */
  calls = 0
  private readonly recent: Recent<LeavingEntry>
  private nextToken: string
  private readonly due: Array<Due> = []

  constructor(
    readonly options: FlightOptions,
    readonly clock: Clock.Clock,
    /** Runs in the background until it ends or the service closes. */
    readonly fork: (effect: Effect.Effect<void>) => void,
    readonly retries: RetryQueue
  ) {
    this.recent = new Recent(clock, recentEntriesMax)
    this.store = options.store
    this.prober = new Prober(() => fork(options.store.probe))
    this.nextToken = options.tokens.make()
  }

  now(): number {
    return monotonic(this.clock)
  }

  /**
   * Adds the caller to the open flight of the id, or opens one: for all processes, or for this one `alone`. Calls
   * `onOutcome` once, unless the caller leaves before.
   */
  attach(caller: Caller, alone: boolean, onOutcome: (exit: OutcomeExit) => void): Flight {
    const found = this.open.get(caller.id)
    if (found === undefined) return this.begin(caller, alone, onOutcome)
    found.callers.set(caller, onOutcome)
    if (found.callers.size === 1) this.apply(found, { _tag: "Wanted" })
    if (caller.role === undefined) return found
    const { _tag } = found.state
    if (_tag === "Alone" || _tag === "Leading" && !needsClearance(caller.terms)) assign(caller.role, "follows")
    // The flight may have ended in another process (R32, no outdated outcomes), or been forgotten (R55, read your
    // writes). The answer says whether it includes this caller.
    else this.apply(found, { _tag: "RecheckNeeded" })
    return found
  }

  /**
   * Keeps the flight of the id going for a while, although no fiber waits for it. Calls `onEnd` with the outcome, or
   * without one when the time is over. One such caller is enough for a flight, so a second one only extends the time.
   */
  attachInBackground(caller: Caller, millis: number, onEnd: (exit?: OutcomeExit) => void = () => {}): void {
    const open = this.open.get(caller.id)
    const flight = open?.background === undefined ? this.attach(caller, false, onEnd) : open
    // A store can answer at once.
    if (flight.callers.has(caller)) flight.background = { caller, onExpired: onEnd, until: -Infinity }
    if (flight.background === undefined) return
    flight.background.until = Math.max(flight.background.until, this.now() + millis)
    this.reschedule(flight)
  }

  /** Removes a caller. The process leaves the flight with its last caller. */
  detach(flight: Flight, caller: Caller): void {
    if (flight.callers.delete(caller) && flight.callers.size === 0) this.apply(flight, { _tag: "Unwanted" })
  }

  private begin(first: Caller, alone: boolean, onOutcome: (exit: OutcomeExit) => void): Flight {
    const step = Machine.open(alone, this.moment(!first.terms.runsAlone))
    const { id, terms: { acceptsFailure, keepMillis, retentionMillis, ttlMillis } } = first
    const flight: Flight = {
      id,
      terms: { ttlMillis, keepMillis, commandTimeoutMillis: this.options.commandTimeoutMillis },
      acceptsFailure,
      retentionMillis,
      callers: new Map([[first, onOutcome]]),
      state: step[0],
      background: undefined,
      clearedCalls: 0,
      leader: undefined,
      isResumed: false,
      job: undefined,
      wakeAt: Infinity,
      index: -1
    }
    this.open.set(id, flight)
    this.live.add(flight)
    this.enter(flight, step)
    return flight
  }

  private moment(waitsForConnection: boolean): FlightMoment {
    return { now: this.now(), subscribed: this.subscribed, token: this.nextToken, waitsForConnection }
  }

  private apply(flight: Flight, event: FlightInput): void {
    this.enter(flight, Machine.step(flight.terms, flight.state, event, this.moment(anyCallerWaits(flight))))
  }

  private enter(flight: Flight, [state, actions]: FlightTransition): void {
    const before = flight.state
    flight.state = state
    const [tokenBefore, token] = [Machine.tokenOf(before), Machine.tokenOf(state)]
    if (tokenBefore !== undefined && tokenBefore !== token) this.byToken.delete(tokenBefore)
    if (token !== undefined) this.byToken.set(token, flight)
    // R11 (single-use tokens): a token serves one attempt.
    if (token === this.nextToken) this.nextToken = this.options.tokens.make()
    if (!Machine.takesCallers(state) && this.open.get(flight.id) === flight) this.open.delete(flight.id)
    if (state._tag === "Ended") this.live.delete(flight)
    const followers = Number(state._tag === "Following") - Number(before._tag === "Following")
    if (followers !== 0) this.alarm.notLaterThan(this.prober.addWaiters(followers, this.now()))
    this.reschedule(flight)
    depth++
    try {
      for (const action of actions) this.run(flight, action)
    } finally {
      depth--
    }
  }

  private reschedule(flight: Flight): void {
    const backgroundUntil = flight.state._tag === "Ended" ? undefined : flight.background?.until
    this.schedule.set(flight, Math.min(Machine.wakeAt(flight.state), backgroundUntil ?? Infinity))
    this.alarm.notLaterThan(flight.wakeAt)
  }

  private run(flight: Flight, action: FlightAction): void {
    const { store } = this
    const { id } = flight
    switch (action._tag) {
      case "Join":
        return this.join(flight, action.token, action.replaces)
      case "Refresh":
        return void this.due.push({ flight, token: action.token })
      case "Fetch":
        return this.send(flight, action.token, store.fetch({ id, token: action.token }))
      case "Leave":
        return this.leave({ id, token: action.token, until: this.entryExpiresAt(flight) })
      case "StartJob":
        return this.startJob(flight)
      case "StopJob":
        return flight.job && Edition.interrupt(flight.job)
      case "CancelJob":
        return this.cancelJob(flight)
      case "Finish":
        return this.finish(flight, action)
      case "AssignFollowers":
        for (const caller of flight.callers.keys()) {
          if (caller.arrivedAt <= action.knownRunningAt) assign(caller.role, "follows")
        }
        return
      case "Deliver":
        return deliver(flight, Exit.succeed(this.deliveryOf(flight, action.outcome)))
      case "DeliverEarly":
        return deliverEarly(flight, this.deliveryOf(flight, action.outcome))
      case "Fail":
        return deliver(flight, Exit.fail(this.options.toPublicError(action.error)))
    }
  }

  private deliveryOf({ clearedCalls, id, leader }: Flight, outcome: SharedOutcome): Delivery {
    const { finishedAt, forgottenAt } = outcome
    // R32 (no outdated outcomes): a time beyond the upper bound of the server's time means that its clock has jumped,
    // and then it proves nothing.
    const latest = this.store.serverMillisAtMost(id, this.now())
    const trusted = (millis: number) => millis > latest ? -Infinity : millis
    const delivery = { ...outcome, clearedCalls, leader, finishedAt: trusted(finishedAt) }
    return typeof forgottenAt === "number" ? { ...delivery, forgottenAt: trusted(forgottenAt) } : delivery
  }

  /** Sends a command for the token, and applies the answer to the flight. */
  private send(flight: Flight, token: string, command: Effect.Effect<JoinAnswer | FlightAnswer, BackendError>): void {
    const sentAt = this.now()
    const onAnswer = (answer: JoinAnswer | FlightAnswer) =>
      this.apply(flight, { _tag: "Answered", token, sentAt, answer })
    this.fork(Effect.matchCause(command, {
      onFailure: (cause) => onAnswer({ _tag: "Failed", error: Errors.ofCause(cause) }),
      onSuccess: onAnswer
    }))
  }

  /** Takes this process out of a flight in the store, in the background. */
  private leave(part: LeavingEntry): void {
    const { id, token, until } = part
    this.recent.add(part)
    this.retries.later({ attempt: this.store.leave({ id, token }), until })
  }

  /** When this process's entry in the flight will have expired in the store, if it is not renewed any more. */
  private entryExpiresAt({ terms }: Flight): number {
    return this.now() + terms.commandTimeoutMillis + terms.ttlMillis
  }

  private join(flight: Flight, token: string, formerToken: string | undefined): void {
    const { finishing, store } = this
    const { acceptsFailure, id, terms: { keepMillis, ttlMillis } } = flight
    const waitsForConnection = anyCallerWaits(flight)
    const replaces = formerToken ?? finishing.get(id)
    const joined = store.join({
      id,
      token,
      gaveUp: replaces,
      ttlMillis,
      keepMillis,
      acceptsFailure,
      waitsForConnection
    })
    if (replaces === undefined) return this.send(flight, token, joined)
    const answered = Effect.map(joined, (answer) => {
      if (finishing.get(id) === replaces) finishing.delete(id)
      this.recent.add({ id, token: replaces, until: this.entryExpiresAt(flight) })
      return answer
    })
    this.send(flight, token, answered)
  }

  private startJob(flight: Flight): void {
    const callers = Array.from(flight.callers.keys())
    // A caller that already knows about another leader could only report that this leader is gone. One that still waits
    // comes before one that has left, whose services may have been closed.
    const able = callers.filter(({ role }) => role?.is !== "follows")
    const leader = able.find((caller) => caller !== flight.background?.caller) ?? able[0] ?? callers[0]
    // A flight without callers has ended.
    if (leader === undefined) return
    const isResumed = flight.isResumed = leader.role?.is === "leads" && needsClearance(leader.terms)
    const calls = this.calls
    let produced: JobResult = { payload: this.options.interrupted, keepMillis: 0 }
    let hasStarted = false
    const onStart: OnStart = (job) => {
      if (hasStarted) return
      hasStarted = true
      flight.job = job
      flight.leader = leader
      job.addObserver(() => {
        flight.job = undefined
        this.apply(flight, { _tag: "JobEnded", produced: isResumed ? { ...produced, isResumed } : produced })
      })
      assign(leader.role, "leads")
      this.clear(flight, calls)
    }
    // A scheduler can make the fiber yield before its first step.
    onStart(leader.startJob({ onStart, onResult: (result) => void (produced = result) }))
  }

  /** R55 (read your writes): the calls up to this number can have the outcome of the job that runs in this process. */
  private clear(flight: Flight, calls: number): void {
    if (flight.isResumed) return
    flight.clearedCalls = Math.max(flight.clearedCalls, calls)
    for (const { number, role } of flight.callers.keys()) if (number <= calls) assign(role, "follows")
  }

  private cancelJob({ job, leader }: Flight): void {
    if (job === undefined) return
    if (leader !== undefined && leader.terms.keepMillis > 0) this.fork(interruptWhenInterruptible(job))
    else Edition.interrupt(job)
  }

  private finish(flight: Flight, { produced, token, until }: Extract<FlightAction, { readonly _tag: "Finish" }>): void {
    const { retries, finishing, store } = this
    const { id, retentionMillis } = flight
    const { payload, staleMillis = 0 } = produced
    const endedAt = this.now()
    let hasFailed = false
    finishing.set(id, token)
    const settle = (event: FlightInput): void => {
      this.recent.add({ id, token, until: this.entryExpiresAt(flight) })
      if (finishing.get(id) === token) finishing.delete(id)
      this.apply(flight, event)
    }
    const fail = (error: BackendError, isFinal: boolean): FlightInput => {
      const isAwaited = Array.from(flight.callers.keys()).some((caller) => awaitsStore(flight, caller))
      return { _tag: "FinishFailed", error, isFinal, isAwaited }
    }
    const onAnswer = (answer: FinishAnswer): void => settle({ _tag: "Finished", answer })
    const onFailure = (error: BackendError) => {
      hasFailed = true
      this.apply(flight, fail(error, false))
      return error.reason === "Refused" || error.reason === "RefusedForNow"
        // R38 (refused outcomes): the followers must not wait for an outcome that will never come.
        ? Effect.map(store.refuse({ id, token }), () => settle(fail(error, true)))
        : Effect.fail(error)
    }
    const request = () => {
      // Callers that have the outcome do not wait for an unreachable store. Their followers get it later.
      const waitsForConnection = hasFailed || flight.state._tag !== "Finishing" || !flight.state.inTime
      // A token expires no later because its outcome was delayed.
      const keepMillis = Math.max(0, produced.keepMillis - (hasFailed ? this.now() - endedAt : 0))
      const isFailure = !isSuccess(payload)
      return store.finish({
        id,
        token,
        payload,
        isFailure,
        retentionMillis,
        keepMillis,
        staleMillis,
        waitsForConnection
      })
    }
    retries.later({
      attempt: Effect.catch(Effect.map(Effect.suspend(request), onAnswer), onFailure),
      until,
      onGivenUp: (cause) => settle(fail(Errors.ofCause(cause), true))
    })
  }

  /** Handles the flights that are due. Returns when to run next. */
  tick(): number {
    const now = this.now()
    for (let flight = this.schedule.peek(); flight && flight.wakeAt <= now; flight = this.schedule.peek()) {
      const { background } = flight
      if (background !== undefined && background.until <= now) {
        flight.background = undefined
        this.detach(flight, background.caller)
        background.onExpired()
      }
      this.apply(flight, { _tag: "Due" })
    }
    const due = this.due.splice(0)
    // A leader waits for the store as long as its lease lasts.
    const waits = ({ flight }: Due): boolean => flight.job !== undefined || anyCallerWaits(flight)
    for (const waitsForConnection of [true, false]) {
      const alike = due.filter((one) => waits(one) === waitsForConnection)
      // An unavailable slot must not delay the answers for the others.
      for (const batch of groupBy(alike, ({ flight }) => this.store.slotOf?.(flight.id)).values()) {
        for (let i = 0; i < batch.length; i += maxBatch) this.refresh(batch.slice(i, i + maxBatch), waitsForConnection)
      }
    }
    return Math.min(this.schedule.peek()?.wakeAt ?? Infinity, this.prober.tick(now))
  }

  private refresh(due: ReadonlyArray<Due>, waitsForConnection: boolean): void {
    // A caller that was resumed in the meantime may have ended some of these.
    const batch = due.filter(({ flight, token }) => Machine.tokenOf(flight.state) === token)
    if (batch.length === 0) return
    const [sentAt, calls] = [this.now(), this.calls]
    const applyAll = (answerOf: (index: number) => FlightAnswer): void =>
      batch.forEach(({ flight, token }, i) => {
        const answer = answerOf(i)
        this.apply(flight, { _tag: "Answered", token, sentAt, answer })
        const isLeading = flight.state._tag === "Leading" && flight.state.lease.token === token
        if (isLeading && answer._tag === "Leads" && !answer.isForgotten) this.clear(flight, calls)
      })
    const items = batch.map(({ flight, token }) => ({ id: flight.id, token, ttlMillis: flight.terms.ttlMillis }))
    const refreshed = Effect.tap(
      this.store.refresh(items, waitsForConnection),
      ({ length }) => Effect.sync(() => assert(length === items.length, "each flight gets an answer"))
    )
    this.fork(Effect.matchCause(refreshed, {
      onFailure: (cause) => applyAll(() => ({ _tag: "Failed", error: Errors.ofCause(cause) })),
      onSuccess: (answers) => applyAll((index) => defined(answers[index], "each flight gets an answer"))
    }))
  }

  onMessage(message: FlightEvent): void {
    if (message._tag === "Subscribed" || message._tag === "Unsubscribed") {
      this.subscribed = message._tag === "Subscribed"
      return this.recheckAll()
    }
    if (message._tag === "ServerChanged") {
      for (const part of this.recent.take()) this.leave(part)
      return this.recheckAll()
    }
    const { token } = message
    const flight = this.byToken.get(token)
    // Only followers get messages.
    if (flight === undefined || flight.job !== undefined) {
      return unexpectedMessage(this.options.tokens.isOwn(token))
    }
    if (message._tag === "Moved") return this.apply(flight, { _tag: "RecheckNeeded" })
    const answer = message._tag === "Refused"
      ? { _tag: "Outcome", payload: this.options.refused, finishedAt: -Infinity } as const
      : message
    this.apply(flight, { _tag: "Answered", token, sentAt: -Infinity, answer })
  }

  private recheckAll(): void {
    for (const flight of this.live) this.apply(flight, { _tag: "RecheckNeeded" })
  }

  /** Ends the waits of all callers, stops all jobs, and lets other processes lead. */
  get close(): Effect.Effect<void> {
    return Effect.suspend(() => {
      this.closed = true
      const flights = Array.from(this.live)
      for (const flight of flights) this.apply(flight, { _tag: "Closed" })
      return Effect.forEach(flights.flatMap(({ job }) => job ?? []), Fiber.await, { discard: true })
    })
  }
}

/** A refresh that will be sent with the next batch. */
interface Due {
  readonly flight: Flight
  readonly token: string
}

export const make = (options: FlightOptions): Effect.Effect<Flights, never, Scope.Scope> =>
  Effect.gen(function*() {
    const clock = yield* Effect.clockWith(Effect.succeed)
    const fork = yield* makeFork
    const flights = new Flights(options, clock, fork, yield* makeRetryQueue)
    flights.alarm = yield* makeAlarm(() => flights.tick())
    yield* options.store.inbox.readBy((message) => flights.onMessage(message))
    // This finalizer was added last, so it runs first. The leases of jobs that stop are renewed until then (R31, one
    // job at a time).
    yield* Effect.addFinalizer(() => flights.close)
    return flights
  })

export interface Flight extends Scheduled {
  readonly id: string
  readonly terms: FlightTerms
  readonly acceptsFailure: boolean
  readonly retentionMillis: number
  /** In order of arrival, each with its callback. */
  readonly callers: Map<Caller, (exit: OutcomeExit) => void>
  state: FlightState
  /** One of them that stands in for callers that have left, and until when (R35, jobs outlive callers). */
  background: { readonly caller: Caller; readonly onExpired: () => void; until: number } | undefined
  /**
   * The calls up to this number came before the job began, or before the store found it not forgotten (R55, read your
   * writes).
   */
  clearedCalls: number
  /** The caller whose job runs, or ran last. */
  leader: Caller | undefined
  /** See `JobResult`. */
  isResumed: boolean
  /** The job while it runs or stops. */
  job: Edition.AnyFiber | undefined
}

/** Whether a caller waits for the store if that is down. */
const anyCallerWaits = ({ callers }: Flight): boolean => {
  for (const { terms } of callers.keys()) if (!terms.runsAlone) return true
  return false
}

/** An outcome, with what its flight knows about the callers. */
export interface Delivery extends SharedOutcome, Pick<Flight, "clearedCalls" | "leader"> {}

/** The outcome, or the reason why there is none. */
export type OutcomeExit = Exit.Exit<Delivery, BackendError>

/** Delivers the outcome to all callers and removes them. */
const deliver = (flight: Flight, exit: OutcomeExit): void => {
  const label = Exit.isFailure(exit) ? "BackendError" : isSuccess(exit.value.payload) ? "Success" : "Failure"
  metrics().flightsEnded[flight.leader ? "leader" : "follower"][label](1)
  metrics().callers(flight.callers.size - Number(flight.background !== undefined))
  const waiting = Array.from(flight.callers.values())
  // A resumed caller can call again at once.
  flight.callers.clear()
  flight.background = undefined
  for (const onOutcome of waiting) onOutcome(exit)
}

/** Whether the caller can have the outcome of this process's job only if the store says so (R55, read your writes). */
const awaitsStore = ({ background, clearedCalls }: Flight, caller: Caller): boolean =>
  caller !== background?.caller && needsClearance(caller.terms) && !isCleared(caller, clearedCalls)

const deliverEarly = (flight: Flight, delivery: Delivery): void => {
  const ready = Array.from(flight.callers).filter(([caller]) => !awaitsStore(flight, caller))
  for (const [caller] of ready) flight.callers.delete(caller)
  flight.background = undefined
  for (const [, onOutcome] of ready) onOutcome(Exit.succeed(delivery))
}

/** The entry of this process in a flight that it has left. */
interface LeavingEntry {
  readonly id: string
  readonly token: string
  /** Local time at which the entry has expired in the store. */
  readonly until: number
}

/** Few, because each needs a command of its own when it is sent again. */
const recentEntriesMax = maxBatch
