/**
 * Decides when a connection may be used: it leads to a primary (R40, primaries only), is in its database (R53, verified
 * replacements), and its replies match their commands (R52, tagged replies).
 *
 *   Opening --ready and identified--> Open --closed--> Opening
 *   Opening --closed or refused--> Down --ready and identified--> Open
 *   Open --not a primary, in another database, or out of sync--> Down
 *
 * Only `setState` assigns a state.
 */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { monotonic } from "../../engine/clock.js"
import { messageOf, stacklessError } from "../../port/errors.js"
import { metrics } from "../../telemetry.js"
import type { Client, Connection, Purpose } from "../driver/driver.js"
import * as Driver from "../driver/driver.js"
import { listen } from "../driver/events.js"
import * as Distrust from "./distrust.js"
import type { Failure } from "./failure.js"
import * as Failures from "./failure.js"
import type { Server } from "./server.js"
import * as Servers from "./server.js"
import * as Tags from "./tags.js"

/**
 * `lost`: why the previous connection closed. `Down`: the last attempt to connect failed, or the server or the database
 * cannot be used.
 */
export type State =
  | { readonly _tag: "Opening"; readonly lost: Failure | undefined }
  | { readonly _tag: "Open" }
  | { readonly _tag: "Down"; readonly failure: Failure }

export interface Options {
  readonly connection: Connection
  /**
   * The label of the connection in the metric `dlock_connected`. `slots` is the connection that queries the topology of
   * a cluster.
   */
  readonly purpose: "commands" | "slots" | Purpose
  readonly commandTimeout: Duration.Duration
  /** The database that commands must run in. Undefined if the gate does not check it, as for messages. */
  readonly database: number | undefined
  /** The beginning of the keys that the ACL allows. Undefined if the data behind the connection does not matter. */
  readonly prefix: string | undefined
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
  /** The connection cannot be used. Each waiting call either continues to wait or fails. */
  readonly onDown: (failure: Failure) => void
  /**
   * A check that began at `sentAt` has failed: either `SELECT`, or the test that replies match their commands. Commands
   * that the driver has resent by itself may have run in another database.
   */
  readonly onCheckFailed: (failure: Failure, sentAt: number) => void
}

/** Delivers a held reply if it is valid. Otherwise discards the reply and sends the command again. */
export type HeldReply = (isValid: boolean) => void

export class Gate {
  state: State = { _tag: "Opening", lost: undefined }
  /** Increases each time the connection closes. */
  epoch = 0
  /**
   * When the current connection was established, or `Infinity` if there is none. A call may have waited before that,
   * and this connection is not to blame for it.
   */
  openedAt = Infinity
  /**
   * Since when the caller's connection has been silent or has failed its checks, if the gate has found no other to use.
   * Returning to it does not restart its `commandTimeout` (R53, verified replacements).
   */
  private unusableSince = Infinity
  lastError: Error | undefined
  /** Whether the connection is ready for commands, and the gate has identified the server. */
  isUp = false
  /** Whether this connection has answered a command. */
  hasAnswered = false
  /** Whether this connection of a caller's ioredis client has given a command the reply to another one. */
  isOutOfSync = false
  /** The warnings since the gate was last open, so that a repeated failure is logged once. */
  private readonly warned = new Set<string>()
  /** Why the gate last destroyed a connection that was in use. */
  private disconnectReason: string | undefined
  /** The driver's socket when the connection became ready. */
  stream: Client["stream"] | undefined
  /** The socket that the gate destroyed, until the driver reports that it has closed. */
  destroyedSocket: Client["stream"] | undefined
  /** Replies that wait until it is certain on which server, and in which database, their commands ran. */
  heldReplies: Array<HeldReply> | undefined
  /** What the current server reported about itself. While there is no connection, this is the previous server. */
  server: Server | undefined
  readonly client: Client

  constructor(readonly options: Options) {
    this.client = options.connection.client
  }

  /** Listens to the driver's events until the scope closes, starting from the client's current state. */
  readonly listen: Effect.Effect<void, never, Scope.Scope> = Effect.suspend(() => {
    const { client, tryOpen, onClose, onConnect, onEnd, onError, onReady } = this
    const events = { connect: onConnect, ready: onReady, close: onClose, end: onEnd, error: onError, select: tryOpen }
    return Effect.andThen(
      Effect.andThen(
        Effect.addFinalizer(() => Effect.sync(() => this.setState({ _tag: "Opening", lost: undefined }))),
        listen(client, events)
      ),
      Effect.sync(() => {
        // The client emitted these events before the listeners were added. Even if it is ready, the library's own
        // handshake begins only now.
        if (client.status === "connect" || client.status === "ready") onConnect()
        if (client.status === "end") onEnd()
        if (client.status === "ready") onReady()
      })
    )
  })

  setState(state: State): void {
    const change = Number(state._tag === "Open") - Number(this.state._tag === "Open")
    if (change !== 0) metrics().connected[this.options.purpose](change)
    this.state = state
  }

  readonly onConnect = (): void => {
    this.openedAt = monotonic(this.options.clock)
    this.options.onConnect(this.dueSince())
  }

  readonly onReady = (): void => {
    // The driver may report `ready` for a socket that the gate has just destroyed.
    if (this.destroyedSocket !== undefined && this.client.stream === this.destroyedSocket) return
    this.stream = this.client.stream
    if (this.options.onServer !== undefined) return this.identify(this.options.onServer)
    this.isUp = true
    this.tryOpen()
  }

  /**
   * Detects that the caller's client has switched to another connection without an event, as ioredis 6.1 and later can
   * do (`maintNotifications`). Must be called before a command is sent and before its reply is read.
   */
  followHandoff(): void {
    if (this.state._tag !== "Open" || this.client.stream === this.stream) return
    this.close()
    this.onConnect()
    this.onReady()
  }

  /**
   * R40 (primaries only), R41 (server changes): identifies the server with `INFO` before it gets any command. A server
   * that does not report its identity is used anyway.
   */
  identify(onServer: NonNullable<Options["onServer"]>): void {
    const { client, options: { clock, commandTimeout, connection, prefix } } = this
    const sentAt = monotonic(clock)
    const settle = this.holdReplies()
    const onReply = (server: Server | undefined, unverified?: Failure): void =>
      settle(() => {
        if (unverified === undefined) this.unusableSince = Infinity
        else if (client.isReplaced === false) this.unusableSince = Math.min(this.unusableSince, sentAt)
        if (unverified !== undefined) {
          this.warn(`Cannot use Redis: ${messageOf(unverified.cause)}`)
          this.destroy(unverified)
          return false
        }
        this.isUp = true
        this.server = server
        if (connection.owned && !connection.isNode && server?.isReplica) {
          this.leaveServer(stacklessError("READONLY it is a replica"))
          return false
        }
        if (prefix !== undefined && client.isReplaced === true) this.logReplacement()
        onServer(server, sentAt, monotonic(clock))
        this.tryOpen()
        return true
      })
    const info = client.info()
    if (client.pin === undefined || prefix === undefined) {
      return void info.then((info) => onReply(Servers.read(info)), () => onReply(undefined))
    }
    // A connection that is out of sync keeps answering, so it would never time out.
    if (sentAt >= this.unusableSince + Duration.toMillis(commandTimeout)) client.pin.unpinServer()
    const identity = info.then(Servers.read, () => undefined)
    Promise.all([identity, client.pin.check(prefix, identity)]).then((found) => onReply(...found))
  }

  private logReplacement(): void {
    const why = this.disconnectReason ?? "the previous one could not be used"
    this.disconnectReason = undefined
    this.warn(`Uses a new connection to Redis at ${Driver.addressOf(this.client)} in place of your client's: ${why}`)
  }

  private warn(message: string): void {
    if (!this.warned.has(message)) this.options.warn(message)
    this.warned.add(message)
  }

  /**
   * R52 (tagged replies): a command has got the reply to another one. Destroys the connection, or stops using it if it
   * belongs to a caller's ioredis client.
   */
  onOutOfSync(): void {
    // An earlier reply may have closed the gate already.
    if (!this.isUp || this.isOutOfSync) return
    const failure = Distrust.outOfSync(this.client)
    if (this.options.connection.owned) {
      this.options.connection.opener?.onDetour()
      this.lastError = stacklessError("its replies did not match their commands")
      this.warn(`Leaves a connection to Redis at ${Driver.addressOf(this.client)}: ${this.lastError.message}`)
      return this.destroy(undefined, this.lastError)
    }
    this.isOutOfSync = true
    this.warn(`Cannot use Redis: ${failure.cause.message}`)
    this.markDown(failure)
  }

  /** Opens the gate again if a `PING` echoes a fresh tag, because the mismatch may have been a single altered reply. */
  private checkSync(): void {
    const tag = Tags.next()
    const settle = this.holdReplies()
    const onReply = (reply: unknown): void =>
      settle(() => {
        this.isOutOfSync = reply !== tag
        if (!this.isOutOfSync) this.tryOpen()
        else this.options.onCheckFailed(Distrust.outOfSync(this.client), Infinity)
        return true
      })
    this.client.call("ping", tag).then(onReply, onReply)
  }

  /**
   * Holds replies back until the returned function is called. Its argument decides whether they are valid, and is not
   * called if the connection has closed.
   */
  holdReplies(): (decide: () => boolean) => void {
    const heldReplies: Array<HeldReply> = []
    this.heldReplies = heldReplies
    return (decide) => {
      if (this.heldReplies !== heldReplies) return
      this.heldReplies = undefined
      const isValid = decide()
      for (const read of heldReplies) read(isValid)
    }
  }

  /**
   * R40 (primaries only): whether the error shows that the server is not a primary. If so, the gate leaves that server.
   * Always false for a caller's ioredis client and for a server of a cluster.
   */
  isRefusedBy(error: unknown): boolean {
    const { isNode = false, owned } = this.options.connection
    if (!owned || isNode || !Failures.isNoPrimary(error)) return false
    this.leaveServer(stacklessError(Failures.explain(error)))
    return true
  }

  /** Destroys the connection, because the next one may lead to a primary. */
  leaveServer(error: Error): void {
    const { client, options: { connection } } = this
    // An earlier reply may have made the gate leave this server already.
    if (!connection.owned || !this.isUp) return
    this.isUp = false
    this.openedAt = Infinity
    this.disconnectReason = error.message
    client.pin?.unpinServer()
    connection.opener?.onDetour()
    this.markDown(Failures.cannotConnect(client, error, true))
    client.stream?.destroy(error)
  }

  /**
   * Opens the gate once the connection is in its database, and closes it if the connection switches to another one. The
   * driver continues in database 0 if the server refuses `SELECT`, and other code that shares the client may switch its
   * database.
   */
  readonly tryOpen = (): void => {
    const { database } = this.options
    if (!this.isUp || this.heldReplies !== undefined || this.state._tag === "Open" && !this.isInOtherDatabase()) return
    if (this.isOutOfSync) this.checkSync()
    else if (database === undefined || database === 0 || this.isInOtherDatabase()) this.open()
    else this.select(database)
  }

  isInOtherDatabase(): boolean {
    const { database } = this.options
    return database !== undefined && database !== Driver.databaseOf(this.client)
  }

  open(): void {
    const { database, onOpen } = this.options
    if (database !== undefined && this.isInOtherDatabase()) {
      return this.markDown(Failures.databaseSwitched(database, Driver.databaseOf(this.client)))
    }
    this.warned.clear()
    this.setState({ _tag: "Open" })
    this.options.connection.opener?.onOpen()
    onOpen()
  }

  select(database: number): void {
    const sentAt = monotonic(this.options.clock)
    const settle = this.holdReplies()
    const onReply = (refusal: Failure | undefined): void =>
      settle(() => {
        if (refusal === undefined) this.open()
        else {
          const failure = Failures.cannotSelect(database, refusal)
          this.setState({ _tag: "Down", failure })
          this.options.onCheckFailed(failure, sentAt)
        }
        return true
      })
    this.client.select(database).then(
      (reply) => onReply(reply === "OK" ? undefined : Failures.unreadable("SELECT", reply)),
      (error: unknown) => onReply(Failures.classify(error))
    )
  }

  markDown(failure: Failure): void {
    this.setState({ _tag: "Down", failure })
    this.options.onDown(failure)
  }

  readonly onClose = (): void => {
    const { destroyedSocket } = this
    this.destroyedSocket = undefined
    // If the gate destroyed this socket itself, it has called `close` already.
    if (destroyedSocket === undefined || destroyedSocket !== this.client.stream) this.close()
    else this.lastError = undefined
  }

  close(why?: Failure): void {
    const { client, heldReplies = [], lastError, openedAt } = this
    this.epoch++
    this.openedAt = Infinity
    this.isUp = false
    this.hasAnswered = false
    this.isOutOfSync = false
    this.lastError = undefined
    this.heldReplies = undefined
    if (this.state._tag === "Open") this.setState({ _tag: "Opening", lost: Failures.lost(client, lastError) })
    else this.markDown(why ?? Failures.cannotConnect(client, lastError, openedAt < Infinity))
    // The driver has received these replies, so it does not send the commands again. The link does.
    for (const read of heldReplies) read(false)
  }

  readonly onEnd = (): void => {
    const { client, lastError, state } = this
    const last = state._tag === "Down" ? state.failure : state._tag === "Opening" ? state.lost : undefined
    // A refusal, such as that of a wrong password, stays true.
    if (last?.reason === "Refused") return this.markDown(last)
    const why = lastError ?? last?.cause
    this.markDown(why === undefined ? Failures.ended(client) : Distrust.gaveUp(client, why))
  }

  readonly onError = (error: Error): void => {
    this.lastError = error
    // The driver has no address to connect to, so no `close` event will follow.
    if (Failures.hasNoAddress(error)) this.markDown(Failures.cannotConnect(this.client, error, false))
  }

  /** Records the first answer on this connection. */
  onFirstReply(): void {
    this.hasAnswered = true
    this.options.connection.opener?.onAnswer()
  }

  /**
   * When the current handshake began. `Infinity` if there is none, or if the library may not destroy the connection.
   */
  handshakeStartedAt(): number {
    return this.options.connection.owned && !this.isUp ? this.dueSince() : Infinity
  }

  /** The earliest time from which the current connection can owe an answer, or `Infinity` if there is no connection. */
  private dueSince(): number {
    const { client, openedAt, unusableSince } = this
    return openedAt === Infinity || client.isReplaced === true ? openedAt : Math.min(openedAt, unusableSince)
  }

  /** Replaces a connection that has left a call or its handshake unanswered for too long. */
  destroyIfDead(now: number, timeoutMillis: number): void {
    const { client, options } = this
    // Use the alarm's own sum: a subtraction can round differently, and the alarm would fire in a loop.
    if (!options.connection.owned || now < this.dueSince() + timeoutMillis) return
    // R53 (verified replacements): the caller's connection no longer counts as slow, and its server may be gone.
    if (client.isReplaced === false) client.pin?.unpinServer()
    this.unusableSince = Infinity
    this.destroy(Failures.notReady(client, options.commandTimeout))
  }

  /** Replaces a connection that has been silent since this time. */
  replace(why: Error, since: number): void {
    const { isReplaced, pin } = this.client
    if (pin !== undefined && !isReplaced) this.unusableSince = Math.min(this.unusableSince, since)
    this.lastError = why
    this.destroy(undefined, why)
  }

  private destroy(failure: Failure | undefined, why?: Error): void {
    const { stream } = this.client
    this.destroyedSocket = stream
    if (this.isUp) this.disconnectReason = why?.message ?? "it did not answer within `commandTimeout`"
    // Closes the gate now, not when the driver reports it, so that later commands use the new connection.
    this.close(failure)
    stream?.destroy(why)
  }
}
