/** Sends the result of a job to the store until that answers, and reports a result that others will not get. */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import * as Errors from "../port/errors.js"
import type { FinishAnswer, FlightStore } from "../port/flightStore.js"
import type { RetriedRequest } from "../timing/retryQueue.js"
import type { Flight } from "./flight.js"
import { awaitingStore } from "./flight.js"
import type { FlightInput, JobResult } from "./flightMachine.js"
import { isSuccess } from "./payload.js"
import type { RunReport } from "./runReports.js"

/** What a finish needs of `Flights`. */
interface Engine {
  readonly store: FlightStore
  readonly finishing: ReadonlyMap<string, string>
  now(): number
  apply(flight: Flight, input: FlightInput): void
  retire(flight: Flight, token: string): void
}

export class Finish {
  private readonly report: RunReport | undefined
  private readonly endedAt: number
  /** Otherwise the callers here are all that the outcome is known to be for, and they get it or an error. */
  private readonly isForOthers: boolean
  private lastFailure: BackendError | undefined
  /** Called before the callers hear of the first attempt's end, so that they find no work left. */
  private readonly endWork: (() => void) | undefined

  constructor(
    private readonly engine: Engine,
    private readonly flight: Flight,
    private readonly token: string,
    private readonly produced: JobResult
  ) {
    this.report = flight.report
    this.endedAt = produced.completedAt ?? engine.now()
    this.isForOthers = produced.keepMillis > 0 || flight.callers.size === 0
    this.endWork = flight.work?.begin()
  }

  retriedUntil(until: number): RetriedRequest {
    const answered = Effect.map(Effect.suspend(() => this.send()), (answer) => this.onAnswer(answer))
    const attempt = Effect.onInterrupt(
      Effect.catch(answered, (error) => this.onFailure(error)),
      () => Effect.sync(() => this.reportNotStored(Errors.closed("finish")))
    )
    const tracked = this.endWork === undefined ? attempt : Effect.ensuring(attempt, Effect.sync(this.endWork))
    return { attempt: tracked, until, onGivenUp: (cause) => this.giveUp(Errors.ofCause(cause)) }
  }

  private send(): Effect.Effect<FinishAnswer, BackendError> {
    const { id, retentionMillis, state } = this.flight
    const { endsCache, keepMillis, payload, staleMillis = 0 } = this.produced
    return this.engine.store.finish({
      id,
      token: this.token,
      payload,
      isFailure: !isSuccess(payload),
      retentionMillis,
      endedAt: this.endedAt,
      endsCache,
      keepMillis,
      staleMillis,
      // Callers that have the outcome do not wait for an unreachable store. Their followers get it later.
      waitsForConnection: this.lastFailure !== undefined || state._tag !== "Finishing" || !state.inTime
    })
  }

  private onAnswer(answer: FinishAnswer): void {
    this.endWork?.()
    if (answer._tag === "Superseded") this.reportSuperseded()
    this.engine.retire(this.flight, this.token)
    this.engine.apply(this.flight, { _tag: "Finished", answer })
  }

  /** Fails if another attempt is worthwhile. */
  private onFailure(error: BackendError): Effect.Effect<void, BackendError> {
    this.lastFailure = error
    const isRefused = Errors.refusesData(error)
    if (!isRefused) this.endWork?.()
    this.applyFailure(error, false)
    if (!isRefused) return Effect.fail(error)
    // R38 (refused outcomes): the followers must not wait for an outcome that will never come.
    return Effect.map(this.engine.store.refuse({ id: this.flight.id, token: this.token }), () => this.giveUp(error))
  }

  private giveUp(error: BackendError): void {
    this.reportNotStored(error)
    this.engine.retire(this.flight, this.token)
    this.applyFailure(error, true)
  }

  private applyFailure(error: BackendError, isFinal: boolean): void {
    const { engine, flight } = this
    const isAwaited = flight.state._tag === "Finishing" && awaitingStore(flight, flight.state.outcome).size > 0
    engine.apply(flight, { _tag: "FinishFailed", error, isFinal, isAwaited })
  }

  private reportSuperseded(): void {
    // A later join of this process replaces the token if it comes first (R37, never following oneself).
    if (this.engine.finishing.get(this.flight.id) === this.token) this.report?.onLost(this.flight.terms)
    else if (this.lastFailure !== undefined) this.reportNotStored(this.lastFailure)
  }

  private reportNotStored(error: BackendError): void {
    if (this.isForOthers) this.report?.onNotStored(error)
  }
}
