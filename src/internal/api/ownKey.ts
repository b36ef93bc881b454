/** Fails a cron job or a leader that tries its own key. It would otherwise skip its work, and count as a success. */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { quoted } from "../diagnostics/log.js"
import { isHeldInProcess } from "../lease/heldKeys.js"
import type { Claim } from "../port/store.js"
import * as Holds from "./holds/holds.js"
import type { SharedJob } from "./holds/sharedJob.js"
import { jobOf } from "./holds/sharedJob.js"
import type { CallRequest, Env } from "./request.js"

/** Call it when the request was rejected as held or as re-entrant. `reentrant: "wait"` marks unrelated work. */
export const refuseOwnKey = (
  fiber: Edition.AnyFiber,
  { realm }: Env,
  { claims, failsReentrant }: Pick<CallRequest<unknown>, "claims" | "failsReentrant">
): Effect.Effect<void> => {
  const own = failsReentrant && claims.find((one) => isHeldInProcess(one) && isOwnKey(fiber, realm, one, new Set()))
  if (!own) return Effect.void
  const problem = `a cron job or a leader tried to lock its own key ${quoted([own.key])}, which it already holds`
  return Effect.die(new TypeError(`effect-dlock: ${problem}. Remove the inner lock, or use two keys`))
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
