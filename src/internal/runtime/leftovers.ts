/**
 * Passes the work that a call leaves behind to the option `waitUntil` (R82, leftover work). A serverless platform
 * freezes a process that has responded, and frozen work blocks its key until its lease ends.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { AsyncResource } from "node:async_hooks"
import { messageOf } from "../diagnostics/foreignErrors.js"
import type { LogLimit } from "../diagnostics/logLimit.js"
import { inQuotes } from "../util/listed.js"
import { WaitGroup } from "./waitGroup.js"

/** Only a layer with `waitUntil` has one. */
export interface Platform {
  readonly waitUntil: (work: Promise<void>) => unknown
  readonly logLimit: LogLimit
}

/** The background work of one call. Create it in the call's async context, by which the platform finds the request. */
export class Leftovers extends WaitGroup {
  /** A call can end in another context: that of a reply to another call, or of whoever has aborted it. */
  private readonly resource = new AsyncResource("effect-dlock")

  constructor(
    private readonly platform: Platform,
    /** The shared job that has made the call. */
    private readonly job: { addLeftovers(work: WaitGroup): void } | undefined
  ) {
    super()
  }

  /** Run it just before the call returns. */
  readonly report: Effect.Effect<void> = Effect.withFiber((fiber) => {
    if (!this.isUnderWay) return Effect.void
    this.job?.addLeftovers(this)
    const start = Edition.starter<never>(fiber)
    try {
      const result = this.resource.runInAsyncScope(this.platform.waitUntil, undefined, this.ended())
      Promise.resolve(result).catch((error: unknown) => start(this.warn(error)))
      return Effect.void
    } catch (error) {
      return this.warn(error)
    }
  })

  private warn(error: unknown): Effect.Effect<void> {
    return this.platform.logLimit.warnOnce(
      "`waitUntil` has failed, so work can freeze with this process and block its key",
      inQuotes(messageOf(error))
    )
  }
}

/** Reports the leftovers when the effect ends, however it does. */
export const thenReport = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  leftovers: Leftovers | undefined
): Effect.Effect<A, E, R> => leftovers === undefined ? effect : Effect.ensuring(effect, leftovers.report)
