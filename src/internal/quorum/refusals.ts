/**
 * Remembers which members refuse a key permanently, because a permission is missing or the key has another type. Such a
 * member has no vote on the key, and no caller queues there.
 */
import type * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import { messageOf } from "../diagnostics/foreignErrors.js"
import { logWarning } from "../diagnostics/log.js"
import * as Limits from "../timing/limits.js"

/** The most refusals to remember. In practice there are fewer keys that a member refuses permanently. */
const refusalsMax = 4_000

export class Refusals {
  /** By member and key, the local time until which the refusal counts. */
  private readonly until = new Map<string, number>()
  private readonly warnedOf = new Set<string>()

  constructor(readonly now: () => number, readonly fork: (effect: Effect.Effect<void>) => void) {}

  add(member: number, key: string): void {
    const [now, name] = [this.now(), `${member} ${key}`]
    // In the order in which they end.
    for (const [first, until] of this.until) {
      if (until > now && this.until.size < refusalsMax) break
      this.until.delete(first)
    }
    this.until.delete(name)
    this.until.set(name, now + Limits.refusalMillis)
  }

  has(member: number, key: string): boolean {
    return (this.until.get(`${member} ${key}`) ?? -Infinity) > this.now()
  }

  /** Logs once for each server and kind of refusal. The message may contain the line of a script. */
  warn(server: string, { cause }: BackendError): void {
    const message = messageOf(cause)
    const name = `${server} ${message.split(" ", 1)[0]}`
    if (this.warnedOf.has(name)) return
    this.warnedOf.add(name)
    const what = `Server ${server} cannot vote, because it refuses commands: ${message}`
    this.fork(logWarning(what))
  }
}
