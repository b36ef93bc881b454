/** What `cron` and `leader` share: one call that lasts until its handle stops it, or the instance closes. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type { Dlock } from "../api/tag.js"
import { logError, quoted } from "../diagnostics/log.js"
import type { PromiseCall } from "./call.js"
import { closedError } from "./call.js"
import type { Calls } from "./calls.js"
import { enclosingRuns } from "./jobs.js"
import type { Run } from "./run.js"

const pauseAfterFailure = "5 seconds"

const subjects = { cron: "A cron job", leader: "A leader" }

export interface Background {
  readonly operation: keyof typeof subjects
  readonly key: string
  /** Runs until it is interrupted. */
  readonly effectOf: (call: PromiseCall) => Effect.Effect<never, unknown, Dlock>
  /** Whether the run is one of its own, in which `stop` would wait for itself. */
  readonly owns: (run: Run) => boolean
}

/** Starts again if the layer fails. Returns the function that stops it. */
export const startInBackground = (
  calls: Calls,
  logging: Layer.Layer<never>,
  { effectOf, key, operation, owns }: Background
): () => Promise<void> => {
  if (calls.isClosed) throw closedError(operation, "NotApplied")
  const controller = new AbortController()
  const { signal } = controller
  const isStopped = () => signal.aborted || calls.isClosed
  const pause = (error: unknown) =>
    logError(`${subjects[operation]} cannot start, and tries again in ${pauseAfterFailure}: ${quoted([key])}`, error)
      .pipe(Effect.andThen(Effect.raceFirst(Effect.sleep(pauseAfterFailure), calls.closing)), Effect.provide(logging))
  const runUntilStopped = async (): Promise<void> => {
    while (!isStopped()) {
      try {
        await calls.run({ operation, key, onClose: "cancelAlways", options: { signal } }, effectOf)
      } catch (error) {
        if (!isStopped()) await Effect.runPromiseExit(pause(error), { signal })
      }
    }
  }
  const stopped = runUntilStopped()

  return () => {
    controller.abort()
    return enclosingRuns().some(owns) ? Promise.resolve() : stopped
  }
}
