/** The functions `fanout` and `push` of the service. Decodes their options, and runs the jobs of `fanout`. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Iterable from "effect/Iterable"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import { AsyncResource } from "node:async_hooks"
import type * as Dlock from "../../Dlock.js"
import type { BackendError, FanoutError, InvalidKeyError } from "../../DlockError.js"
import type * as Fanout from "../../Fanout.js"
import type { OutcomeReader, Served } from "../flight/awaitOutcome.js"
import { awaitOutcome } from "../flight/awaitOutcome.js"
import { CacheReads } from "../flight/cacheReads.js"
import type { Caller, JobHooks } from "../flight/caller.js"
import type { Flight, Flights, OutcomeExit } from "../flight/flightEngine.js"
import { outdatedOutcome } from "../flight/flightMachine.js"
import type * as Payload from "../flight/payload.js"
import { logWarning } from "../log.js"
import type { Stale } from "../port/flightStore.js"
import * as Key from "../port/key.js"
import { metrics } from "../telemetry.js"
import { withErrorsNamed } from "./errorNames.js"
import * as Options from "./options.js"
import type { FanoutRequest, FanoutTerms } from "./outcomes.js"
import { decode, encodeResult, runJob, serve } from "./outcomes.js"
import { push } from "./push.js"
import * as Reentrancy from "./reentrancy.js"
import { linkToLeader } from "./spanLinks.js"

/** The options of the layer. */
export interface Defaults {
  readonly ttlMillis: number
  readonly commandTimeoutMillis: number
  readonly retentionMillis: number
  readonly maxPayloadBytes: number
}

export const make = (flights: Flights, defaults: Defaults): Pick<Dlock.Service, "fanout" | "push"> => {
  const cache = new CacheReads(flights)

  const termsOf = (options: Options.FanoutOptions | undefined): FanoutTerms => {
    const decoded = Options.decodeFanout(options, defaults)
    // R39 (outcome retention): a follower that missed the message can take that long to fetch the outcome.
    const retentionMillis = Math.max(defaults.retentionMillis, decoded.ttlMillis + defaults.commandTimeoutMillis)
    return { ...decoded, retentionMillis }
  }
  const defaultTerms = termsOf(undefined)

  const requestOf = <A, E>(
    id: string,
    given: Fanout.WithKeep<Fanout.AnyOptions, A, E> | undefined
  ): Result.Result<FanoutRequest, InvalidKeyError> => {
    const valid = Key.validate(id)
    if (Result.isFailure(valid)) return Result.fail(valid.failure)
    // SAFETY: a function `keep` gets only the exit of the job that was passed with it.
    const options = given as Options.FanoutOptions | undefined
    return Result.succeed({
      id,
      schemas: options?.schema,
      terms: options === undefined ? defaultTerms : termsOf(options)
    })
  }

  return {
    fanout: <A, E, R>(id: string, job: Effect.Effect<A, E, R>, options?: Fanout.WithKeep<Fanout.AnyOptions, A, E>) =>
      Effect.withFiber<A, E | BackendError | FanoutError | InvalidKeyError, Exclude<R, Scope.Scope>>((fiber) => {
        const request = requestOf(id, options)
        if (Result.isFailure(request)) return withErrorsNamed("fanout")(Effect.fail(request.failure))
        const caller = new FanoutCaller(flights, request.success, fiber, job)
        // No `withErrorsNamed` here: all callers share one error, whose `operation` the engine has set.
        return caller.terms.staleMillis > 0 ? cacheFirst(cache, caller) : awaitOutcome(flights, caller)
      }),
    push: (id, onCompleted, options) =>
      Effect.flatMap(
        Effect.suspend(() => Effect.fromResult(requestOf(id, options))),
        (request) => push(flights, request, onCompleted)
      )
  }
}

/** A call of `fanout`. Thousands can wait at once, so only the caller whose job runs creates what a job needs. */
class FanoutCaller<A, E, R> implements OutcomeReader<A, E>, FanoutRequest {
  readonly id: string
  readonly schemas: Payload.Schemas | undefined
  readonly terms: FanoutTerms
  readonly arrivedAt: number
  readonly number: number
  /** Keeps the caller's `AsyncLocalStorage` for its job, which a reply to another caller can start. */
  private readonly resource = new AsyncResource("effect-dlock")

  constructor(
    readonly flights: Flights,
    { id, schemas, terms }: FanoutRequest,
    readonly fiber: Edition.AnyFiber,
    readonly job: Effect.Effect<A, E, R>
  ) {
    this.id = id
    this.schemas = schemas
    this.terms = terms
    this.arrivedAt = flights.now()
    this.number = ++flights.calls
  }

  startJob(hooks: JobHooks): Edition.AnyFiber {
    return this.jobStarter()(hooks)
  }

  read(outcome: { readonly payload: string }, served: Served): Effect.Effect<A, E> {
    const decoded = serve<A, E>(this, outcome, served)
    return Edition.isTraced(this.fiber) ? Effect.andThen(linkToLeader(outcome.payload), decoded) : decoded
  }

  onLeave(): void {
    if (this.terms.lingerMillis > 0) this.flights.attachInBackground(this.standIn(), this.terms.lingerMillis)
  }

  /**
   * R56 (stale outcomes): a refresh that takes longer than the outcome can be served has hung, so it is stopped then.
   */
  refreshInBackground(): void {
    const { flights, terms: { lingerMillis, staleMillis } } = this
    const start = Edition.starter<never>(this.fiber)
    flights.attachInBackground(this.standIn(), Math.max(staleMillis, lingerMillis), (exit) => {
      if (!flights.closed) start(reportRefresh(this, exit))
    })
  }

  /** A caller that can run this job after the fiber has moved on. */
  private standIn(): Caller {
    const { arrivedAt, id, number, terms } = this
    return { id, terms, arrivedAt, number, startJob: this.jobStarter() }
  }

  /** Captures the services that the fiber has now. */
  private jobStarter(): Caller["startJob"] {
    const { flights, id, job, resource } = this
    let flight: Flight | undefined
    const start = Reentrancy.outsideLocks<Exclude<R, Scope.Scope>>(this.fiber, {
      fiber: () => flight?.job,
      // Not a copy, because each lock in the job looks at the callers, and usually only at the first.
      callers: () =>
        Iterable.map(
          flight?.callers.keys() ?? [],
          (caller) => caller instanceof FanoutCaller ? caller.fiber : undefined
        ),
      // If the store does not answer, the job is assumed to have followers, so the call waits.
      hasFollowers: () =>
        Effect.match(flights.store.inspect(id), { onFailure: () => true, onSuccess: ({ followers }) => followers > 0 })
    })
    return (hooks) => {
      flight = flights.open.get(id)
      const run = runJob(
        hooks,
        (restore) => Effect.flatMap(Effect.exit(Effect.scoped(restore(job))), (exit) => encodeResult(this, exit))
      )
      return resource.runInAsyncScope(() => start(run))
    }
  }
}

/** The answers for which a caller has begun the refresh. The other callers of that command need not. */
const refreshing = new WeakSet<Stale>()

/** Serves a fresh or stale outcome from the cache. Joins the flight only if there is none (R56, stale outcomes). */
const cacheFirst = <A, E, R>(cache: CacheReads, caller: FanoutCaller<A, E, R>): Effect.Effect<A, E | BackendError> => {
  const { flights, id, terms: { acceptsFailure, keepMillis, runsAlone, staleMillis } } = caller
  return Effect.matchEffect(
    cache.read({ id, keepMillis, staleMillis, acceptsFailure, waitsForConnection: !runsAlone }),
    {
      onFailure: (error): Effect.Effect<A, E | BackendError> =>
        runsAlone ? awaitOutcome(flights, caller, true) : Effect.fail(error),
      onSuccess: (answer) => {
        if (answer._tag === "Gone") return awaitOutcome(flights, caller)
        if (answer._tag === "Cached") return caller.read(answer, "cached")
        if (answer.isDue && !refreshing.has(answer) && !flights.closed) {
          refreshing.add(answer)
          caller.refreshInBackground()
        }
        return caller.read(answer, "stale")
      }
    }
  )
}

/** No caller waits for a refresh, so its failure is logged and counted. Without an exit, its time is over. */
const reportRefresh = (request: FanoutRequest, exit: OutcomeExit | undefined): Effect.Effect<void> => {
  if (exit !== undefined && Exit.isSuccess(exit) && exit.value.payload === outdatedOutcome.payload) return Effect.void
  const refreshed: Effect.Effect<unknown, unknown> = exit === undefined
    ? Effect.fail("It took longer than `stale`, and was stopped")
    : Effect.flatMap(exit, (outcome) => decode(request, outcome))
  return Effect.catchCause(Effect.asVoid(refreshed), (cause) => {
    metrics().refreshFailures(1)
    return logWarning(`The refresh of ${JSON.stringify(request.id)} failed, so its stale result stays`, cause)
  })
}
