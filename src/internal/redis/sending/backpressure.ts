/**
 * Decides how many unanswered requests a server may have, and how long new work waits for its turn (R76, backpressure).
 * It has no timers and reads no clock. backlog.ts has the queue.
 *
 *   prompt --a late reply--> suspected --late for a while--> limited --a request waits too long--> shedding
 *
 * Prompt replies lead back from each of these, and so does a server that has stopped replying.
 */

/** The limit is never lower, so that a program with few concurrent calls never meets it. */
export const unansweredMin = 16

/** A command is late if it has waited at the server for this share of `commandTimeout`. */
const lateShare = 1 / 20
const lateMillisMin = 50

/** While work is queued, a round trip that exceeds the quickest one by this share counts as late too. */
const slowShare = 1 / 6

/**
 * Shares of `commandTimeout`: the round trip that the limit aims for, and how long a request may be queued. They are
 * generous while every call can still succeed. After that, a long queue would only make all calls slow.
 */
const limited = { roundTrip: 2 / 5, queued: 1 / 2 }
const shedding = { roundTrip: 1 / 4, queued: 1 / 8 }

/** How far back the estimates look, and how long replies must be prompt to lift the limit. */
const memoryShare = 1 / 4

/** A longer `commandTimeout` only delays the first shedding, because renewals must still arrive within a ttl. */
const scaleMillisMax = 7_500

/** A client can take this many turns of the event loop to write a command. */
const turnsToWrite = 2

/** A slow link uploads this many characters in a millisecond. */
const slowUploadRate = 100

export interface Reply {
  /** How many requests it answers. 0 if they have timed out. */
  readonly requests: number
  readonly sentAt: number
  readonly receivedAt: number
  /** When the server ran the command, by its own clock. */
  readonly serverMillis: number
  /** When an idle server would have run it, at the latest. */
  readonly expectedMillis: number
}

/** What the process is waiting for when a reply arrives. */
export interface Load {
  readonly hasQueue: boolean
  /** The total length of the long payloads in unanswered requests. */
  readonly uploadLength: number
}

export class Backpressure {
  private readonly scaleMillis: number
  private readonly lateMillis: number
  private readonly memoryMillis: number
  /** The answered requests, and the time that they took. Both fade, and their ratio is the server's throughput. */
  private answered = 0
  private busyMillis = 0
  private repliedAt = -Infinity
  private quickestMillis = Infinity
  /** The longest recent delay that was not the server's fault. It fades too. */
  private excusedMillis = 0
  private excusedAt = -Infinity
  private blockedAt = -Infinity
  /** The server's time in the first of the recent late replies. Blocks of the event loop move it forward. */
  private lateSince = 0
  private lateAt = -Infinity
  private promptSince = Infinity
  private isPersistent = false
  private shedAt = -Infinity

  constructor(private readonly commandTimeoutMillis: number, private readonly fixedLimit?: number) {
    this.scaleMillis = Math.min(commandTimeoutMillis, scaleMillisMax)
    this.lateMillis = Math.max(lateMillisMin, lateShare * this.scaleMillis)
    this.memoryMillis = memoryShare * this.scaleMillis
  }

  /** Whether the server was late recently. `onBlocked` matters only then. */
  isSuspected(now: number): boolean {
    return now < this.lateAt + this.commandTimeoutMillis
  }

  /** New work waits while this many requests are unanswered. */
  limit(now: number): number {
    if (this.fixedLimit !== undefined) return this.fixedLimit
    if (!this.isPersistent || !this.isSuspected(now)) return Infinity
    const perMilli = this.answered / Math.max(1, this.busyMillis)
    const { roundTrip } = this.isShedding(now) ? shedding : limited
    return Math.max(unansweredMin, perMilli * (this.quickestMillis + roundTrip * this.scaleMillis))
  }

  /** A request that has been queued for longer is shed. */
  queuedMillisMax(now: number): number {
    const { commandTimeoutMillis, scaleMillis } = this
    const millis = this.isShedding(now) ? shedding.queued * scaleMillis : limited.queued * commandTimeoutMillis
    return Math.min(commandTimeoutMillis, millis + this.excusedMillisAt(now))
  }

  onReply(reply: Reply, { hasQueue, uploadLength }: Load): void {
    if (this.fixedLimit !== undefined) return
    const { receivedAt: now, requests, sentAt, serverMillis } = reply
    const weight = this.weightOf(now - this.repliedAt)
    this.answered = weight * this.answered + requests
    this.busyMillis = weight * this.busyMillis + now - Math.max(sentAt, this.repliedAt)
    this.repliedAt = now
    this.quickestMillis = Math.min(this.quickestMillis, now - sentAt)
    if (uploadLength > 0) this.excuse(Math.min(now - sentAt, uploadLength / slowUploadRate), now)
    if (this.isLate(reply, hasQueue)) this.onLate(serverMillis, now)
    else this.onPrompt(sentAt, now)
  }

  /** The event loop was blocked until now, so commands may have been late before they left this process. */
  onBlocked(millis: number, now: number): void {
    this.excuse(turnsToWrite * millis, now)
    this.lateSince += turnsToWrite * Math.min(millis, now - this.blockedAt)
    this.blockedAt = now
  }

  onShed(now: number): void {
    this.shedAt = now
  }

  private isLate(
    { expectedMillis, receivedAt: now, requests, sentAt, serverMillis }: Reply,
    hasQueue: boolean
  ): boolean {
    const excusedMillis = this.excusedMillisAt(now)
    if (requests === 0 || serverMillis - expectedMillis - excusedMillis > this.lateMillis) return true
    // The estimate of the server's clock allows for drift, so it slowly accepts a standing delay as normal.
    return hasQueue && now - sentAt - this.quickestMillis - excusedMillis > slowShare * this.scaleMillis
  }

  /** Even an overloaded server runs some commands promptly, because it serves its connections in turn. */
  private onPrompt(sentAt: number, now: number): void {
    this.promptSince = Math.min(this.promptSince, now)
    const hasRecovered = this.isPersistent ? now >= this.promptSince + this.memoryMillis : sentAt >= this.lateAt
    if (hasRecovered) this.lateAt = -Infinity
  }

  /** After a single pause, the server runs all late commands at nearly the same time. */
  private onLate(serverMillis: number, now: number): void {
    if (!this.isSuspected(now)) {
      this.lateSince = serverMillis
      this.isPersistent = false
    }
    this.isPersistent ||= serverMillis >= this.lateSince + this.lateMillis
    this.lateAt = now
    this.promptSince = Infinity
  }

  private isShedding(now: number): boolean {
    return now < this.shedAt + this.scaleMillis
  }

  private excuse(millis: number, now: number): void {
    this.excusedMillis = Math.max(millis, this.excusedMillisAt(now))
    this.excusedAt = now
  }

  private excusedMillisAt(now: number): number {
    return this.excusedMillis * this.weightOf(now - this.excusedAt)
  }

  private weightOf(ageMillis: number): number {
    return Math.exp(-ageMillis / this.memoryMillis)
  }
}
