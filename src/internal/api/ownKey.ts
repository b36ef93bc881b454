/** Warns of a cron job or a leader that locks its own key. If it skips its work then, nothing else would show that. */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { quoted } from "../diagnostics/log.js"
import { isHeldInProcess } from "../lease/heldKeys.js"
import type { Claim } from "../port/store.js"
import * as Holds from "./holds/holds.js"
import type { Env } from "./request.js"

/** Call it when the claims were rejected as held or as re-entrant. */
export const warnOfOwnKey = (
  fiber: Edition.AnyFiber,
  { engine, realm }: Env,
  claims: ReadonlyArray<Claim>
): Effect.Effect<void> => {
  const own = claims.find((one) => isHeldInProcess(one) && Holds.around(fiber, realm, [one])?.hold.bound.isImplicit)
  return own === undefined ? Effect.void : engine.logLimit.warnOnce(
    `A cron job or a leader tried to lock its own key ${quoted([own.key])}`,
    "it already holds that lock, so the work under the inner one never runs. Remove the inner lock, or use two keys"
  )
}
