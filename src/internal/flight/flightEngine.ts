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
import * as Deferred from "effect/Deferred"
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
import type { FlightAnswer, FlightEvent, FlightStore, JoinAnswer } from "../port/flightStore.js"
import { maxBatch } from "../port/store.js"
import { metrics, unexpectedMessage } from "../telemetry.js"
import type { Tokens } from "../tokens.js"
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
    if (found.state._tag === "Leading" || found.state._tag === "Alone") assign(caller.role, "follows")
    // R32 (no stale outcomes): the flight may have ended in another process. The answer says whether it includes this
    // caller.
    else this.apply(found, { _tag: "RecheckNeeded" })
    return found
  }

  /** Removes a caller. The process leaves the flight with its last caller. */
  detach(flight: Flight, caller: Caller): void {
    if (flight.callers.delete(caller) && flight.callers.size === 0) this.apply(flight, { _tag: "Unwanted" })
  }

  private begin(first: Caller, alone: boolean, onOutcome: (exit: OutcomeExit) => void): Flight {
    const step = Machine.open(alone, this.moment(!first.terms.runsAlone))
    const { id, terms: { keepMillis, retentionMillis, ttlMillis } } = first
    const flight: Flight = {
      id,
      terms: { ttlMillis, keepMillis, commandTimeoutMillis: this.options.commandTimeoutMillis },
      retentionMillis,
      callers: new Map([[first, onOutcome]]),
      state: step[0],
      job: undefined,
      hasLed: false,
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
    this.schedule.set(flight, Machine.wakeAt(state))
    this.alarm.notLaterThan(flight.wakeAt)
    depth++
    try {
      for (const action of actions) this.run(flight, action)
    } finally {
      depth--
    }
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
      case "Finish":
        return this.finish(flight, action)
      case "AssignFollowers":
        for (const caller of flight.callers.keys()) {
          if (caller.arrivedAt <= action.knownRunningAt) assign(caller.role, "follows")
        }
        return
      case "Deliver": {
        const { outcome } = action
        // R32 (no stale outcomes): an end beyond the upper bound of the server's time means that its clock has
        // jumped, and then it proves nothing.
        const hasClockJumped = outcome.finishedAt > store.serverMillisAtMost(id, this.now())
        return deliver(flight, Exit.succeed(hasClockJumped ? { ...outcome, finishedAt: -Infinity } : outcome))
      }
      case "Fail":
        return deliver(flight, Exit.fail(this.options.toPublicError(action.error)))
    }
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
    const { id, terms: { keepMillis, ttlMillis } } = flight
    const waitsForConnection = anyCallerWaits(flight)
    const replaces = formerToken ?? finishing.get(id)
    const joined = store.join({ id, token, gaveUp: replaces, ttlMillis, keepMillis, waitsForConnection })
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
    // A caller that already knows about another leader could only report that this leader is gone.
    const leader = callers.find(({ role }) => role?.is !== "follows") ?? callers[0]
    let hasStarted = false
    const onStart: OnStart = (job) => {
      if (hasStarted) return
      hasStarted = true
      flight.job = job
      flight.hasLed = true
      job.addObserver((exit) => {
        flight.job = undefined
        const produced = Exit.isSuccess(exit) ? exit.value : { payload: this.options.interrupted, keepMillis: 0 }
        this.apply(flight, { _tag: "JobEnded", produced })
      })
      for (const caller of callers) assign(caller.role, caller === leader ? "leads" : "follows")
    }
    // A scheduler can make the fiber yield before its first step. A flight without callers has ended.
    if (leader !== undefined) onStart(leader.startJob(onStart))
  }

  private finish(flight: Flight, { produced, token, until }: Extract<FlightAction, { readonly _tag: "Finish" }>): void {
    const { retries, finishing, store } = this
    const { id, retentionMillis } = flight
    finishing.set(id, token)
    const settle = (event: FlightInput): void => {
      this.recent.add({ id, token, until: this.entryExpiresAt(flight) })
      if (finishing.get(id) === token) finishing.delete(id)
      this.apply(flight, event)
    }
    const fail = (error: BackendError, isFinal: boolean): FlightInput => ({ _tag: "FinishFailed", error, isFinal })
    const onAnswer = (accepted: boolean): void => settle({ _tag: "Finished", accepted })
    const onFailure = (error: BackendError) => {
      this.apply(flight, fail(error, false))
      return error.reason === "Refused" || error.reason === "RefusedForNow"
        // R38 (refused outcomes): the followers must not wait for an outcome that will never come.
        ? Effect.map(store.refuse({ id, token }), () => settle(fail(error, true)))
        : Effect.fail(error)
    }
    const request = () => {
      // Callers that have the outcome do not wait for an unreachable store. Their followers get it later.
      const waitsForConnection = flight.state._tag !== "Finishing" || !flight.state.inTime
      return store.finish({ id, token, retentionMillis, waitsForConnection, ...produced })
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
    const sentAt = this.now()
    const applyAll = (answerOf: (index: number) => FlightAnswer): void =>
      batch.forEach(({ flight, token }, i) =>
        this.apply(flight, { _tag: "Answered", token, sentAt, answer: answerOf(i) })
      )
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

/** A caller that decodes the outcome. */
export interface OutcomeReader<A, E> extends Caller {
  readonly read: (outcome: SharedOutcome) => Effect.Effect<A, E>
}

/**
 * Suspends until a flight of the id has ended. That is the open flight, or a new one: for all processes, or for this
 * one `alone`. If the flight had ended before the caller came, the caller joins the next one.
 *
 * Thousands of callers can wait and resume together, so each has only this one frame on its stack.
 */
export const awaitOutcome = <A, E>(
  flights: Flights,
  caller: OutcomeReader<A, E>,
  alone = false
): Effect.Effect<A, E | BackendError> =>
  // eslint-disable-next-line no-restricted-syntax -- This calls `callIsolatingThrows` itself, which saves two closures.
  Effect.callback((resume) => {
    if (flights.closed) return resume(Effect.fail(flights.options.toPublicError(Errors.closed("join"))))
    const flight = flights.attach(caller, alone, (exit) => {
      Edition.callIsolatingThrows(
        resume,
        onShallowStack(Effect.suspend(() => afterFlight(flights, caller, alone, exit)))
      )
    })
    return Effect.sync(() => flights.detach(flight, caller))
  })

const afterFlight = <A, E>(
  flights: Flights,
  caller: OutcomeReader<A, E>,
  alone: boolean,
  exit: OutcomeExit
): Effect.Effect<A, E | BackendError> => {
  if (Exit.isSuccess(exit)) {
    const outcome = exit.value
    return arrivedInTime(flights, caller, outcome) ? caller.read(outcome) : awaitOutcome(flights, caller, alone)
  }
  // Another caller may have opened a flight meanwhile. This caller then joins it.
  return caller.terms.runsAlone && !flights.closed ? awaitOutcome(flights, caller, true) : Effect.failCause(exit.cause)
}

/** R32 (no stale outcomes): the outcome from another process is only for callers that certainly came before its end. */
const arrivedInTime = ({ store }: Flights, { arrivedAt, id, terms }: Caller, outcome: SharedOutcome): boolean =>
  outcome.maxAgeMillis !== undefined
    ? terms.keepMillis >= outcome.maxAgeMillis
    : arrivedAt <= outcome.knownRunningAt || store.serverMillisAtMost(id, arrivedAt) <= outcome.finishedAt

/** Gets the fiber of a job before its first step. That step can call the engine, which must know the job by then. */
export type OnStart = (job: Fiber.Fiber<JobResult>) => void

/** Whether a call of `push` leads, and so completes the outcome itself. */
export interface Role {
  /** Does not change once it is set. */
  is: "leads" | "follows" | undefined
  readonly assigned: Deferred.Deferred<"leads" | "follows", BackendError>
}

/** The options of a call. Calls with the same options can share the object. */
export interface CallerTerms {
  readonly ttlMillis: number
  readonly retentionMillis: number
  readonly keepMillis: number
  /** Whether to run the job for this process alone if the store is down. Otherwise the call waits for the store. */
  readonly runsAlone: boolean
}

/** A call that waits for an outcome. */
export interface Caller {
  readonly id: string
  readonly terms: CallerTerms
  /** Local time. */
  readonly arrivedAt: number
  readonly startJob: (onStart: OnStart) => Fiber.Fiber<JobResult>
  readonly role?: Role
}

/** Sets the role of a `push`, unless it is set. */
export const assign = (role: Role | undefined, is: "leads" | "follows"): void => {
  if (role === undefined || role.is !== undefined) return
  role.is = is
  Edition.callIsolatingThrows((exit) => Deferred.doneUnsafe(role.assigned, exit), Exit.succeed(is))
}

export interface Flight extends Scheduled {
  readonly id: string
  readonly terms: FlightTerms
  readonly retentionMillis: number
  /** In order of arrival, each with its callback. */
  readonly callers: Map<Caller, (exit: OutcomeExit) => void>
  state: FlightState
  /** The job while it runs or stops. */
  job: Fiber.Fiber<JobResult> | undefined
  /** Whether the job has run in this process. */
  hasLed: boolean
}

/** Whether a caller waits for the store if that is down. */
export const anyCallerWaits = ({ callers }: Flight): boolean => {
  for (const { terms } of callers.keys()) if (!terms.runsAlone) return true
  return false
}

/** The outcome, or the reason why there is none. */
export type OutcomeExit = Exit.Exit<SharedOutcome, BackendError>

/** Delivers the outcome to all callers and removes them. */
export const deliver = (flight: Flight, exit: OutcomeExit): void => {
  const label = Exit.isFailure(exit) ? "BackendError" : isSuccess(exit.value.payload) ? "Success" : "Failure"
  metrics().flightsEnded[flight.hasLed ? "leader" : "follower"][label](1)
  metrics().callers(flight.callers.size)
  const waiting = Array.from(flight.callers.values())
  // A resumed caller can call again at once.
  flight.callers.clear()
  for (const onOutcome of waiting) onOutcome(exit)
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
