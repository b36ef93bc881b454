/**
 * Paces the calls whose replies can be long, after they were lost on one connection after the other (R79, slow start).
 * Redis closes a client whose unread replies exceed its limits, and sending them all again would do the same.
 */
import type { Call } from "./call.js"

/** A call can lose one connection by chance, as in a failover. */
const lossesToStart = 2

export class SlowStart<Pending extends { readonly call: Call; readonly losses: number }> {
  /** How many such calls may be unanswered. */
  private window = Infinity
  /** Those that the driver has, even if they have timed out. */
  private readonly unanswered = new Set<Pending>()
  /** Those that wait for their turn, in order. */
  private readonly queued = new Set<Pending>()

  get isActive(): boolean {
    return this.window < Infinity
  }

  get awaitsLongReplies(): boolean {
    return this.unanswered.size > 0
  }

  /** Whether the call may have made its connections close. */
  suspects({ call, losses }: Pending): boolean {
    return call.mayBePaced === true && losses >= lossesToStart
  }

  start(): void {
    this.window = 1
  }

  stop(): void {
    this.window = Infinity
    this.queued.clear()
  }

  /** Returns whether the call may be sent now. Otherwise `next` returns it later, even if it has ended by then. */
  admit(pending: Pending): boolean {
    if (!pending.call.mayBePaced || this.unanswered.size < this.window) return true
    this.queued.add(pending)
    return false
  }

  next(): Pending | undefined {
    const [first] = this.queued
    return first !== undefined && this.unanswered.size < this.window && this.queued.delete(first) ? first : undefined
  }

  /** The checks of a connection are answered last, so the driver has dropped what is still unanswered. */
  onOpen(): void {
    this.unanswered.clear()
    this.queued.clear()
  }

  onSend(pending: Pending): void {
    if (pending.call.mayBePaced) this.unanswered.add(pending)
  }

  /** Each reply makes room for two calls, so the window doubles with each round trip. */
  onSettled(pending: Pending, isAnswered: boolean): void {
    if (pending.call.mayBePaced && this.unanswered.delete(pending) && isAnswered) this.window++
  }
}
