/** Warns of a cron job or a leader that locks its own key. If it skips its work then, nothing else would show that. */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { isHeldInProcess } from "../lease/heldKeys.js"
import type { Claim } from "../port/store.js"
import * as Holds from "./holds/holds.js"
import type { SharedJob } from "./holds/sharedJob.js"
import { jobOf } from "./holds/sharedJob.js"
import type { Env } from "./request.js"

/** Call it when the claims were rejected as held or as re-entrant. */
export const warnOfOwnKey = (
  fiber: Edition.AnyFiber,
  { engine, realm }: Env,
  claims: ReadonlyArray<Claim>
): Effect.Effect<void> => {
  const own = claims.find((one) => isHeldInProcess(one) && isOwnKey(fiber, realm, one, new Set()))
  return own === undefined ? Effect.void : engine.logLimit.warnOncePerKey(
    "A cron job or a leader tried to lock its own key",
    own.key,
    "it already holds that lock, so the work under the inner one never runs. Remove the inner lock, or use two keys"
  )
}

/** A shared job runs outside the locks of its callers, so this asks the first one too. There can be thousands. */
const isOwnKey = (fiber: Edition.AnyFiber, realm: Holds.Realm, claim: Claim, seen: Set<SharedJob>): boolean => {
  if (Holds.around(fiber, realm, [claim])?.hold.bound.isSingleton) return true
  const job = jobOf(fiber)
  if (job === undefined || seen.has(job)) return false
  seen.add(job)
  const [caller] = job.callers
  return caller !== undefined && isOwnKey(caller, realm, claim, seen)
}
