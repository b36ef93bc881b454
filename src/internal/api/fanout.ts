/** `fanout` and `push`: decodes their options, runs their jobs, and encodes the outcomes. */
import * as Edition from "#edition"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Iterable from "effect/Iterable"
import * as Result from "effect/Result"
import * as Scope from "effect/Scope"
import * as Tracer from "effect/Tracer"
import { AsyncResource } from "node:async_hooks"
import type * as Dlock from "../../Dlock.js"
import type { FanoutError, InvalidKeyError } from "../../DlockError.js"
import { BackendError, LockAcquisitionError } from "../../DlockError.js"
import type * as Fanout from "../../Fanout.js"
import { defined } from "../assert.js"
import type { CallerTerms, Flights, OnStart, OutcomeReader, Role } from "../flight/flightEngine.js"
import { assign, awaitOutcome, onShallowStack } from "../flight/flightEngine.js"
import type { JobResult, SharedOutcome } from "../flight/flightMachine.js"
import * as Outcome from "../flight/payload.js"
import { lengthOf } from "../flight/payload.js"
import * as Key from "../port/key.js"
import { showFrames } from "./callSite.js"
import { withErrorsNamed } from "./errorNames.js"
import * as Options from "./options.js"
import * as Reentrancy from "./reentrancy.js"

/** The options of the layer. */
export interface Defaults {
  readonly ttlMillis: number
  readonly commandTimeoutMillis: number
  readonly retentionMillis: number
  readonly maxPayloadBytes: number
}

interface FanoutTerms extends CallerTerms {
  readonly maxPayloadBytes: number
}

/** A call with valid options. */
interface FanoutRequest {
  readonly id: string
  readonly schemas: Outcome.Schemas | undefined
  readonly terms: FanoutTerms
}

/** A call of `fanout`. Thousands can wait at once, so only the caller whose job runs creates what a job needs. */
class FanoutCaller<A, E, R> implements OutcomeReader<A, E>, FanoutRequest {
  readonly id: string
  readonly schemas: Outcome.Schemas | undefined
  readonly terms: FanoutTerms
  /** Keeps the caller's `AsyncLocalStorage` for its job, which a reply to another caller can start. */
  private readonly resource = new AsyncResource("effect-dlock")

  constructor(
    readonly fanouts: Fanouts,
    { id, schemas, terms }: FanoutRequest,
    readonly arrivedAt: number,
    readonly fiber: Edition.AnyFiber,
    readonly job: Effect.Effect<A, E, R>
  ) {
    this.id = id
    this.schemas = schemas
    this.terms = terms
  }

  startJob(onStart: OnStart): Fiber.Fiber<JobResult> {
    const { flights } = this.fanouts
    const flight = defined(flights.open.get(this.id), "a flight that starts a job is open")
    const start = Reentrancy.outsideLocks<Exclude<R, Scope.Scope>>(this.fiber, {
      fiber: () => flight.job,
      // Not a copy, because each lock in the job looks at the callers, and usually only at the first.
      callers: () =>
        Iterable.map(flight.callers.keys(), (caller) => caller instanceof FanoutCaller ? caller.fiber : undefined),
      // If the store does not answer, the job is assumed to have followers, so the call waits.
      hasFollowers: () =>
        Effect.match(flights.store.inspect(this.id), {
          onFailure: () => true,
          onSuccess: ({ followers }) => followers > 0
        })
    })
    const job = Effect.flatMap(Effect.exit(Effect.scoped(this.job)), (exit) => produce(this, exit))
    return this.resource.runInAsyncScope(() => start(reportThenRun(job, onStart)))
  }

  read(outcome: SharedOutcome): Effect.Effect<A, E> {
    const decoded = this.fanouts.read<A, E>(this, outcome)
    return Edition.isTraced(this.fiber) ? Effect.andThen(linkToLeader(outcome.payload), decoded) : decoded
  }
}

/** An outcome with its decoded value. All callers with the same schemas share that value. */
interface ReadOutcome extends SharedOutcome {
  reading?: { readonly schemas: Outcome.Schemas | undefined; readonly exit: Exit.Exit<unknown, unknown> }
}

export const make = (flights: Flights, defaults: Defaults): Pick<Dlock.Service, "fanout" | "push"> => {
  const service = new Fanouts(flights, defaults)
  return { fanout: service.fanout, push: service.push }
}

class Fanouts {
  /** The terms of a call without options. */
  readonly defaultTerms: FanoutTerms

  constructor(readonly flights: Flights, readonly defaults: Defaults) {
    const { maxPayloadBytes, ttlMillis } = defaults
    this.defaultTerms = this.termsOf({ ttlMillis, maxPayloadBytes, keepMillis: 0, runsAlone: false })
  }

  termsOf(decoded: Options.FanoutDecoded): FanoutTerms {
    const { commandTimeoutMillis, retentionMillis } = this.defaults
    return {
      ...decoded,
      // R39: a follower that missed the message may ask that late.
      retentionMillis: Math.max(retentionMillis, decoded.ttlMillis + commandTimeoutMillis)
    }
  }

  request(
    id: string,
    options: Fanout.AnyOptions | undefined
  ): Result.Result<FanoutRequest, InvalidKeyError> {
    // The id of an open flight is valid, so it is not checked again for each caller.
    if (!this.flights.open.has(id)) {
      const valid = Key.validate(id)
      if (Result.isFailure(valid)) return Result.fail(valid.failure)
    }
    if (options === undefined) return Result.succeed({ id, schemas: undefined, terms: this.defaultTerms })
    const terms = this.termsOf(Options.decodeFanout(options, this.defaults))
    return Result.succeed({ id, schemas: options.schema, terms })
  }

  validated(id: string, options: Fanout.AnyOptions | undefined): Effect.Effect<FanoutRequest, InvalidKeyError> {
    return Effect.suspend(() => Effect.fromResult(this.request(id, options)))
  }

  /** The leader and its followers decode the same payload. */
  read<A, E>(request: FanoutRequest, outcome: SharedOutcome): Effect.Effect<A, E> {
    // SAFETY: the payload is the outcome of this job, or of another job with the same id.
    return this.decode(request, outcome) as Effect.Effect<A, E>
  }

  private decode({ id, schemas }: FanoutRequest, outcome: ReadOutcome): Effect.Effect<unknown, unknown> {
    const known = outcome.reading
    if (known && known.schemas?.success === schemas?.success && known.schemas?.error === schemas?.error) {
      return known.exit
    }
    const keep = (exit: Exit.Exit<unknown, unknown>) => {
      outcome.reading = { schemas, exit }
      if (Exit.isFailure(exit)) showFrames(exit.cause, "", true)
      return exit
    }
    const read = Outcome.read(id, outcome.payload, schemas)
    return Exit.isExit(read) ? keep(read) : Effect.flatMap(Effect.exit(read), keep)
  }

  readonly fanout: Dlock.Service["fanout"] = <A, E, R>(
    id: string,
    job: Effect.Effect<A, E, R>,
    options?: Fanout.AnyOptions
  ) =>
    Effect.withFiber<A, E | BackendError | FanoutError | InvalidKeyError, Exclude<R, Scope.Scope>>((fiber) => {
      const request = this.request(id, options)
      if (Result.isFailure(request)) return withErrorsNamed("fanout")(Effect.fail(request.failure))
      // The errors of a flight have their names already. Each step counts when thousands of callers resume.
      return awaitOutcome(this.flights, new FanoutCaller(this, request.success, this.flights.now(), fiber, job))
    })

  /** Only the first call of `complete` counts. */
  completion<A, E>(request: FanoutRequest, produced: Deferred.Deferred<JobResult>): Fanout.Completion<A, E> {
    return {
      complete: (exit) =>
        Effect.suspend(() => {
          const completedAt = this.flights.now()
          return Effect.asVoid(
            Effect.flatMap(produce(request, exit), (what) => Deferred.succeed(produced, { ...what, completedAt }))
          )
        })
    }
  }

  readonly push: Dlock.Service["push"] = <A, E, R>(
    id: string,
    onCompleted: (exit: Exit.Exit<A, E | BackendError | FanoutError>) => Effect.Effect<void, never, R>,
    options?: Fanout.AnyOptions
  ) =>
    Effect.flatMap(
      this.validated(id, options),
      (request) =>
        Effect.withFiber<
          Fanout.Completion<A, E>,
          LockAcquisitionError | BackendError,
          Exclude<R, Scope.Scope> | Scope.Scope
        >((fiber) => {
          // Without a scope this throws, before the push can lead.
          const scope = Context.getUnsafe(Edition.contextOf(fiber), Scope.Scope)
          const start = Reentrancy.outsideLocks<Exclude<R, Scope.Scope>>(fiber)
          const produced = Deferred.makeUnsafe<JobResult>()
          const role: Role = { is: undefined, assigned: Deferred.makeUnsafe() }
          const job = Effect.suspend(() => role.is === "listens" ? Effect.succeed(abandoned) : Deferred.await(produced))
          const caller: OutcomeReader<Exit.Exit<A, E>, never> = {
            id,
            // A push has nothing to run alone, so it always waits for the store.
            terms: { ...request.terms, runsAlone: false },
            arrivedAt: this.flights.now(),
            startJob: (onStart) => start(reportThenRun(job, onStart)),
            role,
            read: (outcome) => {
              assign(role, "listens")
              return Effect.exit(this.read<A, E>(request, outcome))
            }
          }
          const complete = (
            exit: Exit.Exit<A, E | BackendError>
          ): Effect.Effect<void, never, Exclude<R, Scope.Scope>> =>
            Effect.suspend(() => onCompleted(exit)).pipe(Effect.scoped, logFailure, Effect.uninterruptible)
          const completed = Effect.matchCauseEffect(Effect.mapError(awaitOutcome(this.flights, caller), asPush), {
            onFailure: (cause) =>
              // Without a role the push was not registered, so its caller gets the error.
              role.is === undefined ? Deferred.failCause(role.assigned, cause) : complete(Exit.failCause(cause)),
            onSuccess: complete
          })

          return Effect.uninterruptibleMask((restore) => {
            const waiting = start(completed)
            return restore(Deferred.await(role.assigned)).pipe(
              // The push may lead already, with followers that came meanwhile. No other call could complete their
              // outcome.
              Effect.onInterrupt(() => Effect.andThen(Fiber.interrupt(waiting), Deferred.succeed(produced, abandoned))),
              Effect.flatMap((is) =>
                is === "leads"
                  ? Effect.as(
                    Scope.addFinalizer(scope, Deferred.succeed(produced, abandoned)),
                    this.completion<A, E>(request, produced)
                  )
                  : Effect.fail(taken(id, this.flights.now() - caller.arrivedAt))
              )
            )
          })
        })
    )
}

/** Passes its fiber to `onStart`, and then runs the job. */
const reportThenRun = <R>(
  job: Effect.Effect<JobResult, never, R>,
  onStart: OnStart
): Effect.Effect<JobResult, never, R> =>
  Effect.withFiber((fiber) => {
    // SAFETY: the fiber runs nothing but the job.
    onStart(fiber as Fiber.Fiber<JobResult>)
    return onShallowStack(job)
  })

const produce = (request: FanoutRequest, exit: Exit.Exit<unknown, unknown>): Effect.Effect<JobResult> =>
  Effect.map(
    Effect.flatMap(Outcome.write(exit, request.schemas, request.terms.maxPayloadBytes), signWithSpan),
    (payload) => ({
      payload,
      keepMillis: Exit.isSuccess(exit) && Outcome.isSuccess(payload)
        ? request.schemas?.keepMillis?.(exit.value) ?? request.terms.keepMillis
        : 0
    })
  )

/** All callers of a flight get errors that name `fanout`. */
const asPush = ({ cause, outcome, reason }: BackendError): BackendError =>
  new BackendError({ operation: "push", reason, outcome, cause })

const abandoned: JobResult = {
  payload: Outcome.fanoutError("Abandoned", "its first caller closed its scope or died without `complete`"),
  keepMillis: 0
}

const taken = (id: string, waitedMillis: number): LockAcquisitionError =>
  new LockAcquisitionError({ key: id, reason: "Held", waited: Duration.millis(Math.round(waitedMillis)) })

/** No caller waits for a callback, so its failure is logged. */
const logFailure = <R>(callback: Effect.Effect<void, never, R>): Effect.Effect<void, never, R> =>
  Effect.catchCause(callback, (cause) =>
    Effect.logError("The callback of Dlock.push failed", cause).pipe(
      Effect.annotateLogs({ package: "effect-dlock" })
    ))

/** The trace, the span, and whether it is sampled. The released version writes a dash before the last two. */
const signature = /^([0-9a-f]{32})-?([0-9a-f]{16})-?([01])$/

const blanks = " \t\n\r"

/** Writes each hexadecimal digit as two blanks, because versions before 4.0.0 accept only JSON. */
const toBlanks = (digits: string): string =>
  digits.replaceAll(/./g, (digit) => {
    const value = parseInt(digit, 16)
    return blanks.charAt(value >> 2) + blanks.charAt(value & 3)
  })

const fromBlanks = (text: string): string =>
  text.replaceAll(/\s\s/g, (pair) => (4 * blanks.indexOf(pair.charAt(0)) + blanks.indexOf(pair.charAt(1))).toString(16))

/**
 * Adds the span of the job to the payload, if a tracer collects spans. The spans of all callers link to it, in any
 * process.
 */
export const signWithSpan = (payload: string): Effect.Effect<string> =>
  Effect.withFiber((fiber) =>
    Edition.isTraced(fiber)
      ? Effect.match(Effect.currentSpan, {
        onFailure: () => payload,
        onSuccess: ({ sampled, spanId, traceId }) => {
          const signed = `${traceId}${spanId}${Number(sampled)}`
          return signature.test(signed) ? payload + toBlanks(signed) : payload
        }
      })
      : Effect.succeed(payload)
  )

/** Marks the caller's span as that of the leader, or links it to the leader's. */
export const linkToLeader = (payload: string): Effect.Effect<void> =>
  Effect.match(Effect.currentSpan, {
    onFailure: () => {},
    onSuccess: (span) => {
      const [, traceId, spanId, sampled] = signature.exec(fromBlanks(payload.slice(lengthOf(payload)))) ?? []
      const isLeader = spanId === span.spanId
      span.attribute("dlock.role", isLeader ? "leader" : "follower")
      if (isLeader || traceId === undefined || spanId === undefined) return
      const leader = Tracer.externalSpan({ traceId, spanId, sampled: sampled === "1" })
      // Effect 3 requires the tag, and Effect 4 ignores it.
      const linked = { _tag: "SpanLink", span: leader, attributes: {} } as const
      span.addLinks([linked])
    }
  })
