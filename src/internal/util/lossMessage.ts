/** The message of `LockLostError`. The engine needs it too, because it can know more than the error's `reason`. */
import type { Evidence } from "./evidence.js"
import { appended } from "./evidence.js"
import { listed, shorten } from "./listed.js"

/** `what` continues the sentence "The lock on …". */
export const lossMessage = (keys: ReadonlyArray<string>, fencingToken: number, what: string): string =>
  `The lock on ${listed(keys, (key) => `"${shorten(key)}"`)} ${what}. ` +
  `Stop, and write nothing more (fencing token ${fencingToken}).`

const lostBecause = {
  Expired: "its lease expired",
  Unreachable: "Redis did not confirm its renewal in time",
  Revoked: "another caller released it, or asked for its release",
  Superseded: "Redis no longer knows this lease",
  MaxHold: "it was held for `maxHold`"
}

export const wasLost = (reason: keyof typeof lostBecause, evidence: Evidence = []): string =>
  `was lost: ${lostBecause[reason]}${appended(evidence)}. Another process may hold it now`
