/** The message of `LockLostError`. The engine needs it too, because it can know more than the error's `reason`. */
import { listed, shorten } from "./listed.js"

/** `what` continues the sentence "The lock on …". */
export const lossMessage = (keys: ReadonlyArray<string>, fencingToken: number, what: string): string =>
  `The lock on ${listed(keys, (key) => `"${shorten(key)}"`)} ${what}. ` +
  `Stop, and write nothing more (fencing token ${fencingToken}).`
