/**
 * Follows a client from one socket to the next, and tells the link when it may send. Each socket has its own object
 * (socket.ts), goes through the phases of socketMachine.ts, and is checked by verification.ts. The gate itself keeps
 * only what outlives a socket.
 */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { assert } from "../../diagnostics/assert.js"
import { messageOf } from "../../diagnostics/foreignErrors.js"
import { metrics } from "../../diagnostics/telemetry.js"
import { stacklessError } from "../../port/errors.js"
import { monotonic } from "../../timing/clock.js"
import type { Client, Connection, Purpose } from "../driver/driver.js"
import * as Driver from "../driver/driver.js"
import { listen } from "../driver/events.js"
import type { Server } from "../driver/server.js"
import { hasNoAddress, isNoPrimary, isWrongPassword } from "./classify.js"
import type { Failure } from "./classify.js"
import * as Distrust from "./distrust.js"
import { explain } from "./errorText.js"
import * as Failures from "./failures.js"
import type { HeldReply, SocketView } from "./socket.js"
import { Socket } from "./socket.js"
import type { SocketEvent } from "./socketMachine.js"
import type { Subject, Verdict } from "./verification.js"
import { switchedFrom, verify } from "./verification.js"

/**
 * Why no socket is open. `Lost`: an open one has closed, and the next may work. `Down`: the last attempt to connect
 * failed, or the server or the database cannot be used.
 */
export interface Outage {
  readonly _tag: "Lost" | "Down"
  readonly failure: Failure
}

export interface Options extends Pick<Subject, "database" | "prefix"> {
  readonly connection: Connection
  /**
   * The label of the connection in the metric `dlock_connected`. `slots` is the connection that queries the topology of
   * a cluster.
   */
  readonly purpose: "commands" | "slots" | Purpose
  readonly commandTimeout: Duration.Duration
  readonly clock: Clock.Clock
  readonly warn: (message: string) => void
  /** A connection is established and its handshake begins. The link limits how long the handshake may take. */
  readonly onConnect: (at: number) => void
  /**
   * Called with the answer to `INFO` each time the connection is ready, before the gate opens. If undefined, the gate
   * does not send `INFO`.
   */
  readonly onServer: ((server: Server | undefined, sentAt: number, now: number) => void) | undefined
  readonly onOpen: () => void
  /** Whether the driver has commands whose replies can be long. */
  readonly awaitsLongReplies: () => boolean
  /** The connection cannot be used. Each waiting call either continues to wait or fails. */
  readonly onDown: (failure: Failure) => void
  /**
   * A check that began at `sentAt` has failed: `INFO`, `SELECT`, or the test that replies match their commands. Commands
   * that the driver has resent by itself may have run in another database.
   */
  readonly onCheckFailed: (failure: Failure, sentAt: number) => void
}

export class Gate {
  readonly client: Client
  /** Whether the library may destroy a socket to get a new one. False for a caller's client without an adapter. */
  readonly isReplaceable: boolean
  /** A server of a cluster redirects commands, and a client that cannot be replaced finds the primary by itself. */
  private readonly needsPrimary: boolean
  private current = new Socket(0)
  private lastOutage: Outage | undefined
  private lastServer: Server | undefined
  /** The warnings since a socket was last open, so that a repeated failure is logged once. */
  private readonly warned = new Set<string>()

  constructor(private readonly options: Options) {
    const { client, isNode = false, owned } = options.connection
    this.client = client
    this.isReplaceable = owned || client.policy !== undefined
    this.needsPrimary = this.isReplaceable && !isNode
  }

  get socket(): SocketView {
    return this.current
  }

  get isOpen(): boolean {
    return this.current.phase === "Open"
  }

  get outage(): Outage | undefined {
    return this.lastOutage
  }

  /** What the current server reported about itself. While there is no connection, this is the previous server. */
  get server(): Server | undefined {
    return this.lastServer
  }

  private readonly now = (): number => monotonic(this.options.clock)

  private apply(event: SocketEvent): boolean {
    const wasOpen = this.isOpen
    const isApplied = this.current.apply(event)
    if (this.isOpen !== wasOpen) metrics().connected[this.options.purpose](wasOpen ? -1 : 1)
    return isApplied
  }

  private markDown(failure: Failure): void {
    this.lastOutage = { _tag: "Down", failure }
    this.options.onDown(failure)
  }

  private warn(message: string): void {
    if (!this.warned.has(message)) this.options.warn(message)
    this.warned.add(message)
  }

  // ---------------------------------------------------------------------------------------------- events of the driver

  /** Listens to the driver's events until the scope closes, starting from the client's current state. */
  readonly listen: Effect.Effect<void, never, Scope.Scope> = Effect.suspend(() => {
    const { client, onClose, onConnect, onEnd, onError, onReady, recheck } = this
    const events = { connect: onConnect, ready: onReady, close: onClose, end: onEnd, error: onError, select: recheck }
    return Effect.andThen(
      Effect.andThen(Effect.addFinalizer(() => Effect.sync(() => this.apply("Closed"))), listen(client, events)),
      Effect.sync(() => {
        // The client emitted these events before the listeners were added. Even if it is ready, the library's own
        // handshake begins only now.
        if (client.status === "connect") onConnect()
        if (client.status === "ready") onReady()
        if (client.status === "end") onEnd()
      })
    )
  })

  private readonly onConnect = (): void => {
    if (this.hasDriverMovedOn()) this.onClose()
    if (!this.apply("Connected")) return
    this.current.connectedAt = this.now()
    this.options.onConnect(this.dueSince())
  }

  private readonly onReady = (): void => {
    // The gate may have missed the event `connect`.
    this.onConnect()
    if (!this.apply("Ready")) return
    this.current.stream = this.client.stream
    this.verify()
  }

  private hasDriverMovedOn(): boolean {
    const { stream } = this.current
    return stream !== undefined && stream !== this.client.stream
  }

  /**
   * Detects that the caller's client has switched to another socket without an event, as ioredis 6.1 and later can do
   * (`maintNotifications`). Must be called before a command is sent and before its reply is read.
   */
  followHandoff(): void {
    if (this.isOpen && this.hasDriverMovedOn()) this.onReady()
  }

  private readonly onClose = (): void => {
    const { current } = this
    // The end of a socket that the gate has destroyed was reported at that time.
    const outage = current.hasEnded ? undefined : this.outageAfter(current.lastError)
    if (!this.apply("Closed")) return
    this.current = new Socket(current.epoch)
    if (outage !== undefined) this.reportEnd(current, outage)
  }

  private readonly onEnd = (): void => {
    if (this.current.phase !== "Connecting") this.onClose()
    const last = this.lastOutage?.failure
    // A refusal, such as that of a wrong password, stays true.
    if (last?.reason === "Refused") return this.markDown(last)
    const why = this.current.lastError ?? last?.cause
    this.markDown(why === undefined ? Failures.ended(this.client) : Distrust.gaveUp(this.client, why))
  }

  private readonly onError = (error: Error): void => {
    this.current.lastError = error
    // The driver has no address to connect to, so no `close` event will follow.
    if (hasNoAddress(error)) this.markDown(Failures.cannotConnect(this.client, error, false))
  }

  // ------------------------------------------------------------------------------------------------------ verification

  /** Suspends a socket that other code has moved to another database, and otherwise verifies a suspended one again. */
  readonly recheck = (): void => {
    // That verification looks at the database last.
    if (this.current.isVerifying) return
    const failure = switchedFrom(this.options.database, this.client)
    if (failure !== undefined) this.suspend(failure)
    else if (this.apply("Needed")) this.verify()
  }

  private suspend(failure: Failure): void {
    if (this.apply("Distrusted")) this.markDown(failure)
  }

  private verify(): void {
    const { client, current, needsPrimary, now, options: { commandTimeout, database, onServer, prefix } } = this
    client.policy?.onVerifying(now(), Duration.toMillis(commandTimeout))
    // Without the ready check, ioredis 5 is ready before `AUTH` has answered. If that fails, it closes the socket.
    const earlierError = current.lastError
    const isRejected = () => current.lastError !== earlierError && isWrongPassword(current.lastError)
    const subject: Subject = {
      client,
      database,
      prefix,
      needsPrimary: needsPrimary && !this.mayBeMeantForReplica(),
      isDeposed: this.options.connection.isDeposed,
      whyStranger: this.options.connection.whyStranger,
      now,
      wasOutOfSync: current.isOutOfSync,
      hasEnded: () => current.hasEnded || isRejected(),
      onServer: onServer && this.onServer
    }
    verify(subject, (verdict) => {
      const heldReplies = current.heldReplies.splice(0)
      this.onVerdict(verdict)
      const isValid = !current.hasEnded
      for (const read of heldReplies) read(isValid)
    })
  }

  /** A program can lend the ioredis client of a replica, to inspect locks. A refused write still makes the gate leave. */
  private mayBeMeantForReplica(): boolean {
    return !this.options.connection.owned && !this.client.policy?.isReplaced && this.lastServer?.isReplica !== false
  }

  /** Holds a reply back until the verification has ended. The driver may have resent its command before that began. */
  holdReply(read: HeldReply): void {
    assert(this.current.isVerifying, "a held reply has a verification to wait for")
    this.current.heldReplies.push(read)
  }

  private readonly onServer = (server: Server | undefined, sentAt: number): void => {
    this.lastServer = server
    this.lastOutage = undefined
    this.options.onServer?.(server, sentAt, this.now())
  }

  private onVerdict(verdict: Verdict): void {
    const { client, current, options } = this
    assert(current.isVerifying, "a verification has one verdict")
    switch (verdict._tag) {
      case "Verified":
        this.apply("Verified")
        current.isOutOfSync = false
        this.lastOutage = undefined
        client.policy?.onVerified()
        this.warnOfReplacement()
        this.warned.clear()
        options.connection.opener?.onOpen()
        options.connection.resending?.onOpen()
        return options.onOpen()
      case "Replica":
        this.lastServer = verdict.server
        return this.lookForPrimary(stacklessError("READONLY it is a replica"))
      case "Deposed":
        return this.lookForPrimary(Distrust.deposed())
      case "Stranger":
        options.connection.opener?.onDetour()
        return this.destroy({ _tag: "Down", failure: Distrust.stranger(client, verdict.why) }, verdict.why)
      case "OtherData":
        client.policy?.onUnusable(current.connectedAt)
        this.warn(`Cannot use Redis: ${messageOf(verdict.failure.cause)}`)
        return this.destroy({ _tag: "Down", failure: verdict.failure })
      case "Switched":
        return this.suspend(verdict.failure)
      case "Failed":
        this.apply("Distrusted")
        this.lastOutage = { _tag: "Down", failure: verdict.failure }
        return options.onCheckFailed(verdict.failure, verdict.sentAt)
    }
  }

  private warnOfReplacement(): void {
    const { client, client: { policy } } = this
    if (!policy?.isReplaced) return
    this.warn(
      `Uses a new connection to Redis at ${Driver.addressOf(client)} in place of your client's: ${policy.reason}. ` +
        "Your own commands still use your client, so they can hang, fail or go to a former primary"
    )
  }

  // ------------------------------------------------------------------------------------------------ what replies show

  /** Records the first answer on this socket. */
  onFirstReply(): void {
    this.current.hasAnswered = true
    this.options.connection.opener?.onAnswer()
  }

  onScriptReply(): void {
    const { client, options: { prefix } } = this
    if (prefix !== undefined) client.policy?.onScriptReply(prefix)
  }

  /**
   * R52 (tagged replies): a command has got the reply to another one. Destroys the socket, or suspends it if it
   * cannot be replaced.
   */
  onOutOfSync(): void {
    const { client, current } = this
    // An earlier reply may have shown that already.
    if (!current.isEstablished || current.isOutOfSync) return
    current.isOutOfSync = true
    if (this.isReplaceable) {
      const why = stacklessError("its replies did not match their commands")
      this.options.connection.opener?.onDetour()
      this.warn(`Dropping a connection to Redis at ${Driver.addressOf(client)}: ${why.message}`)
      return this.destroy(this.outageAfter(why), why)
    }
    const failure = Distrust.outOfSync(client)
    this.warn(`Cannot use Redis: ${failure.cause.message}`)
    this.suspend(failure)
  }

  /**
   * R40 (primaries only): whether the error shows that the server is not a primary. If so, the gate leaves that server.
   * Always false for a client that cannot be replaced, and for a server of a cluster.
   */
  isRefusedBy(error: unknown): boolean {
    if (!this.needsPrimary || !isNoPrimary(error)) return false
    this.leaveServer(stacklessError(explain(error)))
    return true
  }

  // -------------------------------------------------------------------------------------------------- ending a socket

  /** Destroys the socket, because the next one may lead to a primary. */
  leaveServer(why: Error): void {
    // An earlier reply may have made the gate leave this server already.
    if (this.isReplaceable && this.current.isEstablished) this.lookForPrimary(why)
  }

  private lookForPrimary(why: Error): void {
    this.client.policy?.onNoPrimary(why.message)
    this.options.connection.opener?.onDetour()
    this.destroy({ _tag: "Down", failure: Failures.cannotConnect(this.client, why, true) }, why)
  }

  /** When the current handshake began. `Infinity` if there is none, or if the library may not destroy the socket. */
  handshakeStartedAt(): number {
    return this.isReplaceable && !this.current.isEstablished ? this.dueSince() : Infinity
  }

  /** The earliest time from which the socket can owe an answer, or `Infinity` if it is not connected. */
  private dueSince(): number {
    const { connectedAt, hasEnded, phase } = this.current
    if (phase === "Connecting" || hasEnded) return Infinity
    const { policy } = this.client
    return policy === undefined || policy.isReplaced ? connectedAt : Math.min(connectedAt, policy.unusableSince)
  }

  /** Replaces a socket that has left a call or its handshake unanswered for too long. */
  destroyIfDead(now: number, timeoutMillis: number): void {
    const { client, options } = this
    // Use the alarm's own sum: a subtraction can round differently, and the alarm would fire in a loop.
    if (!this.isReplaceable || now < this.dueSince() + timeoutMillis) return
    client.policy?.onTimeout()
    // Without a reason, the log would suggest that Redis or a proxy has closed it. An adapter has words of its own.
    const what = this.isOpen ? "no reply was read" : "it was not ready"
    const why = client.policy === undefined ? stacklessError(`${what} within \`commandTimeout\``) : undefined
    if (this.isOpen) this.destroy(this.outageAfter(this.current.lastError ?? why), why)
    else this.destroy({ _tag: "Down", failure: Failures.notReady(client, options.commandTimeout) }, why)
  }

  /** Replaces a socket that has been silent since this time. */
  replace(why: Error, since: number): void {
    this.client.policy?.onUnusable(since)
    this.destroy(this.outageAfter(why), why)
  }

  /** What it means if the socket ends now, with this error. */
  private outageAfter(error: Error | undefined): Outage {
    const { client, current } = this
    if (this.isOpen) return { _tag: "Lost", failure: Failures.lost(client, error) }
    // The checks wait behind the commands that the driver has resent.
    const failure = current.isVerifying && this.options.awaitsLongReplies()
      ? Failures.closedBehindReplies(client, error)
      : Failures.cannotConnect(client, error, current.phase !== "Connecting")
    return { _tag: "Down", failure }
  }

  /** Ends the socket now, not when the driver reports it, so that later commands wait for the next one. */
  private destroy(outage: Outage, why?: Error): void {
    const { client: { policy, stream }, current } = this
    if (current.isEstablished) policy?.onAbandoned(why?.message ?? "it did not answer within `commandTimeout`")
    if (!this.apply("Abandoned")) return
    current.stream = stream
    this.reportEnd(current, outage)
    stream?.destroy(why)
  }

  private reportEnd({ heldReplies }: Socket, outage: Outage): void {
    this.lastOutage = outage
    if (outage._tag === "Down") this.options.onDown(outage.failure)
    // The driver has received these replies, so it does not send the commands again. The link does.
    for (const read of heldReplies.splice(0)) read(false)
  }
}
