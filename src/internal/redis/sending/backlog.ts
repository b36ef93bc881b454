/**
 * Queues new work in the process while its server is overloaded (R76, backpressure). backpressure.ts sets the limits.
 *
 * The queue comes before batches and the link. So a queued request delays no release, and its wait does not count as
 * the silence of a connection.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { messageOf } from "../../diagnostics/foreignErrors.js"
import { logWarning } from "../../diagnostics/log.js"
import { overloadQuietMillis, timerLagMillis } from "../../engine/limits.js"
import type { Fork } from "../../runtime/fibers.js"
import { isWanted } from "../connection/call.js"
import type { Failure } from "../connection/failure.js"
import * as Failures from "../connection/failure.js"
import type { Link } from "../connection/link.js"
import type { Backpressure, Reply } from "./backpressure.js"
import type { Request } from "./request.js"

export interface Options {
  readonly policy: Backpressure
  readonly link: Pick<Link, "client" | "isOpen">
  readonly commandTimeout: Duration.Duration
  readonly now: () => number
  readonly fork: Fork
}

export interface Queued {
  readonly request: Request
  /** `onEnd` must run when the request has ended. */
  readonly send: (onEnd: () => void) => void
  readonly fail: (failure: Failure) => void
}

export class Backlog {
  private unanswered = 0
  /** Both have the times at which their requests were queued, the oldest first. */
  private readonly queued = new Map<Queued, number>()
  private readonly sent = new Map<Queued, number>()
  private readonly timeoutMillis: number
  private isDraining = false
  private tickAt = Infinity
  private shedAt = -Infinity

  constructor(private readonly options: Options) {
    this.timeoutMillis = Duration.toMillis(options.commandTimeout)
  }

  mustQueue(request: Request): boolean {
    return request.isNewWork === true && (this.queued.size > 0 || this.isFull()) && !this.failsFast(request)
  }

  add(entry: Queued): void {
    entry.request.onQueued?.()
    this.queued.set(entry, this.options.now())
    this.keepTicking()
  }

  /** Every request counts towards the limit, from this call until `onEnd`. */
  onSend(): void {
    this.unanswered++
  }

  onEnd(): void {
    this.unanswered--
    if (this.queued.size > 0) this.drain()
  }

  readonly onReply = (reply: Reply): void => {
    const { policy } = this.options
    this.noteBlock(reply.receivedAt)
    policy.onReply(reply)
    if (policy.isSuspected(reply.receivedAt)) this.keepTicking()
  }

  private isFull(): boolean {
    return this.unanswered > 0 && this.unanswered >= this.options.policy.limit(this.options.now())
  }

  /** Such a request goes to the link, which knows what is wrong with the connection. */
  private failsFast({ waitsForConnection }: Request): boolean {
    return waitsForConnection === false && !this.options.link.isOpen()
  }

  private drain(): void {
    // A request can end synchronously, and a long queue would overflow the stack.
    if (this.isDraining) return
    this.isDraining = true
    try {
      for (const [entry, queuedAt] of this.queued) if (!this.tryTake(entry, queuedAt)) break
    } finally {
      this.isDraining = false
    }
  }

  private tryTake(entry: Queued, queuedAt: number): boolean {
    const now = this.options.now()
    const hasExpired = now >= queuedAt + this.options.policy.queuedMillisMax(now)
    if (!hasExpired && this.isFull() && !this.failsFast(entry.request)) return false
    this.queued.delete(entry)
    if (!isWanted(entry.request)) entry.fail(Failures.givenUp)
    else if (hasExpired) this.shed(entry, now)
    else {
      this.sent.set(entry, queuedAt)
      entry.send(() => this.sent.delete(entry))
    }
    return true
  }

  private shed(entry: Queued, now: number): void {
    const { fork, link, policy } = this.options
    const failure = Failures.overloaded(link.client)
    if (now > this.shedAt + overloadQuietMillis) fork(logWarning(`Rejecting new calls: ${messageOf(failure.cause)}`))
    this.shedAt = now
    policy.onShed(now)
    entry.fail(failure)
  }

  // ------------------------------------------------------------------------------------------------------------ timer

  /** The timer ends the waits, and shows when the event loop is blocked. A prompt server needs none. */
  private keepTicking(): void {
    if (this.tickAt < Infinity) return
    const now = this.options.now()
    const [oldestAt = now] = this.sent.values()
    const millis = Math.max(1, Math.min(timerLagMillis, this.timeoutMillis / 4, oldestAt + this.timeoutMillis - now))
    this.tickAt = now + millis
    this.options.fork(Effect.delay(Effect.sync(() => this.tick()), Math.ceil(millis)))
  }

  private tick(): void {
    const { commandTimeout, link, policy } = this.options
    const [now, dueAt] = [this.options.now(), this.tickAt]
    this.noteBlock(now)
    this.tickAt = Infinity
    // The time in the queue counts towards `commandTimeout`. After a block, the replies in the socket are read first.
    for (const [entry, queuedAt] of this.sent) {
      if (dueAt < queuedAt + this.timeoutMillis) break
      this.sent.delete(entry)
      entry.fail(Failures.timedOut(link.client, commandTimeout))
    }
    this.drain()
    if (this.queued.size + this.sent.size > 0 || policy.isSuspected(now)) this.keepTicking()
  }

  private noteBlock(now: number): void {
    if (now > this.tickAt) this.options.policy.onBlocked(now - this.tickAt, now)
  }
}
