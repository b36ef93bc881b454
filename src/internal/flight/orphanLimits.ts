/**
 * How long a job may still run after its caller has given up (R60, abandoned jobs). Followers see the end of a run as
 * its leader does, so the one that leads next has the longer limit too.
 */
import type { Caller } from "./caller.js"
import { fanoutError, interrupted, isCancelled } from "./payload.js"

/** An id that is evicted starts again from the default limit. */
const idsMax = 1_000

/** How the payload of a stopped job begins, whatever its message. */
const stopped = fanoutError("Interrupted", "").slice(0, -`"]`.length)

export class OrphanLimits {
  private readonly millisById = new Map<string, number>()

  millisFor({ id, terms }: Caller): number {
    const orphanMillis = terms.http?.orphanMillis
    return orphanMillis === undefined ? Infinity : this.millisById.get(id) ?? orphanMillis
  }

  /** A run that the caller has led or followed has ended. */
  onEnd(caller: Caller | undefined, payload: string): void {
    // A job that was interrupted before its limit does not show how long it needs.
    if (caller?.terms.http?.orphanMillis === undefined || payload.startsWith(interrupted) || isCancelled(payload)) {
      return
    }
    const { millisById } = this
    const millis = this.millisFor(caller)
    millisById.delete(caller.id)
    if (payload.startsWith(stopped)) millisById.set(caller.id, 2 * millis)
    if (millisById.size > idsMax) millisById.delete(millisById.keys().next().value!)
  }
}
