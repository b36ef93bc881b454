/**
 * What this process has seen of the cause of a failure, as sentences without their full stops. They are added to an error
 * or a log line, and claim no more than it knows.
 */
import * as Duration from "effect/Duration"

export type Evidence = ReadonlyArray<string>

/** Each sentence follows a full stop, so that they continue a text that ends without one. */
export const appended = (evidence: Evidence): string => evidence.map((sentence) => `. ${sentence}`).join("")

/** Every report of an expiry has this. With its unit, it shows a `ttl` of 30 that was meant as seconds. */
export const ttlIs = (ttlMillis: number): string => `\`ttl\` is ${Duration.format(Duration.millis(ttlMillis))}`

/** `millis` is how late a timer was. A follower of a shared job can get this from another process, so `who` matters. */
export const paused = (who: "The holder" | "This process", millis: number): string =>
  `${who} was paused, or its event loop was blocked, for at least ${Math.floor(millis)} ms`

/** Takes only the first line of the failure, because a log line must stay one line. */
export const renewalFailed = (failure: string): string =>
  `The last renewal failed: ${failure.replace(/\.?([\r\n].*)?$/s, "")}`

/**
 * Comes after the advice for one long step. Steps in a row need a longer `ttl`, because a renewal takes several turns of
 * the event loop, and each turn waits for a step.
 */
export const stepsInARow =
  "If such steps follow each other, let timers run between them, and set `ttl` to ten times the longest. " +
  "With concurrent jobs, add up one step of each"

/** Redis does not say why it has no record of a lease. */
export const unknownLease =
  "Usual causes are a restart, a failover, evicted or deleted keys, a forced release and a suspended machine"
