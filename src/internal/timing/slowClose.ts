/** Names a job that keeps its layer from closing. Its lease is renewed meanwhile, so it blocks all processes. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { logWarning } from "../diagnostics/log.js"
import { startAfter } from "../runtime/fibers.js"
import { slowCloseMillis } from "./limits.js"

const usualCauses = "The usual causes are uninterruptible code, an ignored signal, and a job that closes its own layer"

/** `ended` waits for the jobs that `names` lists. */
export const awaitOrWarn = (
  ended: Effect.Effect<void>,
  names: () => string,
  isNamedElsewhere = () => false
): Effect.Effect<void> =>
  Effect.withFiber((fiber) => {
    const warn = Effect.suspend(() =>
      isNamedElsewhere() ? Effect.void : logWarning(`Closing still waits for ${names()}. ${usualCauses}`)
    )
    return Effect.ensuring(ended, Effect.sync(startAfter(Edition.starter(fiber), slowCloseMillis, warn)))
  })
