/**
 * Paces the calls whose replies can be long, after they were lost on one connection after the other (R79, slow start).
 * Redis closes a client whose unread replies exceed its limits, and sending them all again would do the same.
 */
import type { Call } from "./call.js"

/** A call can lose one connection by chance, as in a failover. */
const lossesToStart = 2

/** More would reach the server's limit again sooner, and less would take more round trips. */
const growthPerReply = 0.5

export class SlowStart {
  /** How many such calls may be unanswered. */
  private window = Infinity
  /** Those that the driver has, even if they have timed out. */
  private readonly unanswered = new Set<Call>()

  get isActive(): boolean {
    return this.window < Infinity
  }

  get awaitsLongReplies(): boolean {
    return this.unanswered.size > 0
  }

  /** Whether a call that was lost this often may have caused that. */
  suspects({ hasLongReply = false }: Call, losses: number): boolean {
    return hasLongReply && losses >= lossesToStart
  }

  admits({ hasLongReply = false }: Call): boolean {
    return !hasLongReply || this.unanswered.size + 1 <= this.window
  }

  start(): void {
    this.window = 1
  }

  stop(): void {
    this.window = Infinity
  }

  /** The checks of a connection are answered last, so the driver has dropped what is still unanswered. */
  onOpen(): void {
    this.unanswered.clear()
  }

  onSend(call: Call): void {
    if (call.hasLongReply) this.unanswered.add(call)
  }

  onSettled(call: Call, isAnswered: boolean): void {
    if (call.hasLongReply && this.unanswered.delete(call) && isAnswered) this.window += growthPerReply
  }
}
