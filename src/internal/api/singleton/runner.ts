/**
 * Runs a cron job's attempt or a leader's round, and enforces its `maxRun` (R72, cron runs; G119, rounds). The job has a
 * fiber of its own, so that it can be left behind.
 */
import * as Edition from "#edition"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { logError, quoted } from "../../diagnostics/log.js"
import { maxRunExceeded } from "../../port/errors.js"
import { sleep } from "../../timing/clock.js"

/** The job of a promise user, which an interruption does not end. */
export interface PromiseJob {
  /** Aborts its signal. */
  stop(reason: unknown): void
  /** Also cancels the calls inside it, because its key is about to pass on. */
  revoke(reason: unknown): void
  /** Aborts its signal when a step that it has left running next checks it. */
  stopAtNextCheck(): void
  /** From now on it counts as ended, so that `close` cancels the calls that it still waits for. */
  settle(): void
}

export interface Terms {
  readonly kind: "cron job" | "round"
  readonly key: string
  readonly maxRunMillis: number
  readonly ttlMillis: Effect.Effect<number>
  /** Interrupts the job. */
  readonly onTimeOut: Effect.Effect<void>
  /** Gives up the key of a job that is left behind, unless its owner does that after `over`. */
  readonly release?: Effect.Effect<void>
  readonly onOver?: () => void
}

export class Runner<R> {
  promiseJob: PromiseJob | undefined
  hasTimedOut = false
  isAbandoned = false
  /** The job's end was reported, or the job was left behind. */
  readonly over = Deferred.makeUnsafe<void>()

  constructor(private readonly start: Edition.Start<R>, private readonly terms: Terms) {}

  run<A, E>(job: Effect.Effect<A, E, R>): Fiber.Fiber<A, E> {
    const timer = this.terms.maxRunMillis < Infinity ? this.start(this.enforceMaxRun()) : undefined
    const fiber = this.start(job)
    if (timer !== undefined) fiber.addObserver(() => Edition.interrupt(timer))
    return fiber
  }

  /** Reports the end of the job in the background, even if that comes after the job was left behind. */
  report(effect: Effect.Effect<void>): void {
    this.start(effect).addObserver(() => this.finish())
  }

  private finish(): void {
    Deferred.doneUnsafe(this.over, Exit.void)
    this.terms.onOver?.()
  }

  /** The job gets one ttl to stop, which is as long as the key of a dead holder stays locked. */
  private enforceMaxRun(): Effect.Effect<void> {
    const { key, kind, maxRunMillis, onTimeOut, release = Effect.void, ttlMillis } = this.terms
    const timeOut = Effect.suspend(() => {
      this.hasTimedOut = true
      this.promiseJob?.revoke(maxRunExceeded(kind))
      return onTimeOut
    })
    const abandon = Effect.suspend(() => {
      this.isAbandoned = true
      this.promiseJob?.settle()
      const log = logError(`A cancelled ${kind} is still running, and its key passes on: ${quoted([key])}`)
      return Effect.map(Effect.andThen(log, release), () => this.finish())
    })
    // The job can end during either step, which interrupts this timer.
    return sleep(maxRunMillis).pipe(
      Effect.andThen(Effect.uninterruptible(timeOut)),
      Effect.andThen(Effect.flatMap(ttlMillis, sleep)),
      Effect.andThen(Effect.uninterruptible(abandon))
    )
  }
}
