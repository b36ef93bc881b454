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
import { AsyncResource } from "node:async_hooks"
import type * as Dlock from "../../Dlock.js"
import type { BackendError, FanoutError, InvalidKeyError } from "../../DlockError.js"
import { LockAcquisitionError } from "../../DlockError.js"
import type * as Fanout from "../../Fanout.js"
import { defined } from "../assert.js"
import type { CallerTerms, Flights, OnStart, OutcomeReader, Role } from "../flight/flightEngine.js"
import { assign, awaitOutcome, onShallowStack } from "../flight/flightEngine.js"
import type { JobResult, SharedOutcome } from "../flight/flightMachine.js"
import * as Payload from "../flight/payload.js"
import { logError } from "../log.js"
import { amend } from "../port/errors.js"
import * as Key from "../port/key.js"
import { showFrames } from "./callSite.js"
import { withErrorsNamed } from "./errorNames.js"
import * as Options from "./options.js"
import * as Reentrancy from "./reentrancy.js"
import { appendSpan, linkToLeader } from "./spanLinks.js"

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

/** A call whose id and options are valid. */
interface FanoutRequest {
  readonly id: string
  readonly schemas: Payload.Schemas | undefined
  readonly terms: FanoutTerms
}

/** A call of `fanout`. Thousands can wait at once, so only the caller whose job runs creates what a job needs. */
class FanoutCaller<A, E, R> implements OutcomeReader<A, E>, FanoutRequest {
  readonly id: string
  readonly schemas: Payload.Schemas | undefined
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
    const job = Effect.flatMap(Effect.exit(Effect.scoped(this.job)), (exit) => encodeResult(this, exit))
    return this.resource.runInAsyncScope(() => start(reportThenRun(job, onStart)))
  }

  read(outcome: SharedOutcome): Effect.Effect<A, E> {
    const decoded = this.fanouts.read<A, E>(this, outcome)
    return Edition.isTraced(this.fiber) ? Effect.andThen(linkToLeader(outcome.payload), decoded) : decoded
  }
}

/** An outcome with its decoded value. All callers with the same schemas share that value. */
interface DecodedOutcome extends SharedOutcome {
  decoded?: { readonly schemas: Payload.Schemas | undefined; readonly exit: Exit.Exit<unknown, unknown> }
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
      // R39 (outcome retention): a follower that missed the message can take that long to fetch the outcome.
      retentionMillis: Math.max(retentionMillis, decoded.ttlMillis + commandTimeoutMillis)
    }
  }

  request(
    id: string,
    options: Fanout.AnyOptions | undefined
  ): Result.Result<FanoutRequest, InvalidKeyError> {
    const valid = Key.validate(id)
    if (Result.isFailure(valid)) return Result.fail(valid.failure)
    if (options === undefined) return Result.succeed({ id, schemas: undefined, terms: this.defaultTerms })
    const terms = this.termsOf(Options.decodeFanout(options, this.defaults))
    return Result.succeed({ id, schemas: options.schema, terms })
  }

  validated(id: string, options: Fanout.AnyOptions | undefined): Effect.Effect<FanoutRequest, InvalidKeyError> {
    return Effect.suspend(() => Effect.fromResult(this.request(id, options)))
  }

  /** The leader decodes the payload too, so that all callers get equal values. */
  read<A, E>(request: FanoutRequest, outcome: SharedOutcome): Effect.Effect<A, E> {
    // SAFETY: the payload is the outcome of this job, or of another job with the same id.
    return this.decode(request, outcome) as Effect.Effect<A, E>
  }

  private decode({ id, schemas }: FanoutRequest, outcome: DecodedOutcome): Effect.Effect<unknown, unknown> {
    const known = outcome.decoded
    if (known && known.schemas?.success === schemas?.success && known.schemas?.error === schemas?.error) {
      return known.exit
    }
    const remember = (exit: Exit.Exit<unknown, unknown>) => {
      outcome.decoded = { schemas, exit }
      if (Exit.isFailure(exit)) showFrames(exit.cause, "", true)
      return exit
    }
    const read = Payload.read(id, outcome.payload, schemas)
    return Exit.isExit(read) ? remember(read) : Effect.flatMap(Effect.exit(read), remember)
  }

  readonly fanout: Dlock.Service["fanout"] = <A, E, R>(
    id: string,
    job: Effect.Effect<A, E, R>,
    options?: Fanout.AnyOptions
  ) =>
    Effect.withFiber<A, E | BackendError | FanoutError | InvalidKeyError, Exclude<R, Scope.Scope>>((fiber) => {
      const request = this.request(id, options)
      if (Result.isFailure(request)) return withErrorsNamed("fanout")(Effect.fail(request.failure))
      // No `withErrorsNamed` here: all callers share one error, whose `operation` the engine has set.
      return awaitOutcome(this.flights, new FanoutCaller(this, request.success, this.flights.now(), fiber, job))
    })

  /** Only the first call of `complete` counts. */
  completion<A, E>(request: FanoutRequest, produced: Deferred.Deferred<JobResult>): Fanout.Completion<A, E> {
    return {
      complete: (exit) =>
        Effect.suspend(() => {
          const completedAt = this.flights.now()
          return Effect.asVoid(
            Effect.flatMap(encodeResult(request, exit), (result) =>
              Deferred.succeed(produced, { ...result, completedAt }))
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
          const job = Effect.suspend(() => role.is === "follows" ? Effect.succeed(abandoned) : Deferred.await(produced))
          const caller: OutcomeReader<Exit.Exit<A, E>, never> = {
            id,
            // A push has nothing to run alone, so it always waits for the store.
            terms: { ...request.terms, runsAlone: false },
            arrivedAt: this.flights.now(),
            startJob: (onStart) => start(reportThenRun(job, onStart)),
            role,
            read: (outcome) => {
              assign(role, "follows")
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
                  : Effect.fail(alreadyRunning(id, this.flights.now() - caller.arrivedAt))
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

const encodeResult = (request: FanoutRequest, exit: Exit.Exit<unknown, unknown>): Effect.Effect<JobResult> =>
  Effect.map(
    Effect.flatMap(Payload.write(exit, request.schemas, request.terms.maxPayloadBytes), appendSpan),
    (payload) => ({
      payload,
      keepMillis: Exit.isSuccess(exit) && Payload.isSuccess(payload)
        ? request.schemas?.keepMillis?.(exit.value) ?? request.terms.keepMillis
        : 0
    })
  )

/** All callers of a flight get errors that name `fanout`. */
const asPush = (error: BackendError): BackendError => amend(error, { operation: "push" })

const abandoned: JobResult = {
  payload: Payload.fanoutError("Abandoned", "its first caller closed its scope or died without `complete`"),
  keepMillis: 0
}

const alreadyRunning = (id: string, waitedMillis: number): LockAcquisitionError =>
  new LockAcquisitionError({ key: id, reason: "Held", waited: Duration.millis(Math.round(waitedMillis)) })

/** No caller waits for a callback, so its failure is logged. */
const logFailure = <R>(callback: Effect.Effect<void, never, R>): Effect.Effect<void, never, R> =>
  Effect.catchCause(callback, (cause) => logError("The callback of Dlock.push failed", cause))
