/**
 * Tells a queue at the server from other delays (R76, backpressure). A queue makes each command later than the last.
 * Distance, a pause and the slow commands of other clients do not, and sending less would not shorten them.
 * It has no timers and reads no clock. Times whose names begin with `server` are by its clock, and the others by ours.
 */

/** The delay has grown if it exceeds the usual one by this much. */
const growthMillis = 50

/**
 * The usual delay is at most this much above the latest one. More would tolerate more jitter, but a peak that follows a
 * pause would be noticed too late for held locks.
 */
const jitterMillis = 500

/** A client can take this many turns of the event loop to write a command. */
const turnsToWrite = 2

/** A slow link uploads this many characters in a millisecond. */
const slowUploadRate = 100

export interface Reply {
  /** How many waiting requests it answers. */
  readonly requests: number
  /** It came after its requests had timed out, so none of them is waiting. */
  readonly isOverdue: boolean
  readonly sentAt: number
  readonly receivedAt: number
  /** When the server ran the command. */
  readonly serverMillis: number
  /** When an idle server would have run it, at the latest. */
  readonly serverExpectedMillis: number
}

export interface Times {
  /** A command is late if it has waited at the server for this long. */
  readonly lateMillis: number
  /** How quickly an excuse fades. */
  readonly memoryMillis: number
  /** How long a late command is remembered. */
  readonly scaleMillis: number
}

export class DelayWatch {
  /** When the last reply to a late command arrived. */
  private lateReplyAt = -Infinity
  /** When the server ran the previous command. */
  private serverPreviousMillis = -Infinity
  /** When the server was last up to date with our commands. Blocks of the event loop move it forward. */
  private serverCaughtUpMillis = 0
  /** The longest recent delay that is no news: it had another cause, or has been reported as growth. */
  private usualMillis = 0
  /** The delay with which the server fell behind, if that was far above the usual one. */
  private pauseMillis = -Infinity
  /** The longest recent delay that arose in this process or in an upload. */
  private excusedMillis = 0
  private excusedAt = -Infinity
  private blockedAt = -Infinity

  constructor(private readonly times: Times) {}

  /** Whether the server was late recently. `onBlocked` matters only then. */
  isSuspected(now: number): boolean {
    return now < this.lateReplyAt + this.times.scaleMillis
  }

  /** Returns whether the reply shows a queue that is growing, or may be. `isLoaded` says whether our requests can be its cause. */
  onReply({ isOverdue, receivedAt: now, serverExpectedMillis, serverMillis }: Reply, isLoaded: boolean): boolean {
    const { lateMillis } = this.times
    const serverDueMillis = serverExpectedMillis + this.excusedMillisAt(now)
    const delayMillis = serverMillis - serverDueMillis
    if (!this.isSuspected(now)) this.usualMillis = 0
    if (delayMillis > lateMillis) this.lateReplyAt = now

    // After a pause or a slow command, a server that keeps up runs all waiting commands at nearly the same time.
    const isBehind = isLoaded && this.serverPreviousMillis > serverDueMillis + lateMillis
    this.serverPreviousMillis = serverMillis
    if (!isBehind) {
      this.serverCaughtUpMillis = serverMillis
      this.pauseMillis = delayMillis > this.usualMillis + jitterMillis ? delayMillis : -Infinity
    }
    const isLasting = serverMillis >= this.serverCaughtUpMillis + lateMillis
    const hasGrown = isLasting && (isOverdue || delayMillis > this.usualMillis + growthMillis)
    // A peak can hide in a pause, and waiting for its growth would cost held locks. A server that catches up ends
    // this alarm immediately. Unlike a pause, a longer route does not make the following delays shorter.
    const isAfterPause = !isLasting && delayMillis < this.pauseMillis - growthMillis

    if (!isBehind || hasGrown) this.usualMillis = Math.max(this.usualMillis, delayMillis)
    this.usualMillis = Math.min(this.usualMillis, delayMillis + jitterMillis)
    return hasGrown || isAfterPause
  }

  /** The delay of the next reply becomes the usual one. */
  forgetUsual(): void {
    this.usualMillis = 0
    this.serverPreviousMillis = -Infinity
  }

  /** The event loop was blocked until now, so commands may have been late before they left this process. */
  onBlocked(millis: number, now: number): void {
    this.excuse(turnsToWrite * millis, now)
    this.serverCaughtUpMillis += turnsToWrite * Math.min(millis, now - this.blockedAt)
    this.blockedAt = now
  }

  /** Long payloads of this total length were unanswered when the reply arrived. */
  onUpload(length: number, { receivedAt, sentAt }: Reply): void {
    this.excuse(Math.min(receivedAt - sentAt, length / slowUploadRate), receivedAt)
  }

  excusedMillisAt(now: number): number {
    return this.excusedMillis * Math.exp((this.excusedAt - now) / this.times.memoryMillis)
  }

  private excuse(millis: number, now: number): void {
    this.excusedMillis = Math.max(millis, this.excusedMillisAt(now))
    this.excusedAt = now
  }
}
