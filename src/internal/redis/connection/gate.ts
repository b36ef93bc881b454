/**
 * Decides when a connection may be used: it leads to a primary (R40), is in its database (R53), and its replies match
 * their commands (R52).
 *
 *   Opening --ready and identified--> Open --closed--> Opening
 *   Opening --closed or refused--> Away --ready and identified--> Open
 *   Open --not a primary, in another database, or out of step--> Away
 *
 * Only `become` assigns a state.
 */
import type * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { monotonic } from "../../engine/clock.js"
import { messageOf, stacklessError } from "../../port/errors.js"
import { metrics } from "../../telemetry.js"
import type { Client, Connection, Purpose } from "../driver/driver.js"
import * as Driver from "../driver/driver.js"
import * as Distrust from "./distrust.js"
import type { Failure } from "./failure.js"
import * as Failures from "./failure.js"
import type { Server } from "./server.js"
import * as Servers from "./server.js"
import * as Tags from "./tags.js"

/**
 * `lost`: why the previous connection closed. `Away`: the last attempt to connect failed, or the server or the database
 * cannot be used.
 */
export type State =
  | { readonly _tag: "Opening"; readonly lost: Failure | undefined }
  | { readonly _tag: "Open" }
  | { readonly _tag: "Away"; readonly failure: Failure }

export interface Options {
  readonly connection: Connection
  /** The label of the connection in the metric `dlock_connected`. `slots` asks a cluster which server has each slot. */
  readonly purpose: "commands" | "slots" | Purpose
  readonly commandTimeout: Duration.Duration
  /** The database that commands must run in. Undefined if the gate does not check it, as for messages. */
  readonly database: number | undefined
  /** The beginning of the keys that the ACL allows. Undefined if the data behind the connection does not matter. */
  readonly prefix: string | undefined
  readonly clock: Clock.Clock
  readonly warn: (words: string) => void
  /** A connection is established and its handshake begins. The link limits how long the handshake may take. */
  readonly onConnect: (at: number) => void
  /**
   * Called with the answer to `INFO` each time the connection is ready, before the gate opens. If undefined, the gate
   * does not ask.
   */
  readonly onServer: ((server: Server | undefined, askedAt: number, now: number) => void) | undefined
  readonly onOpen: () => void
  /** The connection cannot be used. Each waiting call either continues to wait or fails. */
  readonly onAway: (failure: Failure) => void
  /**
   * The `SELECT` that was sent at `askedAt` failed. Commands that the driver has resent by itself may have run in
   * another database.
   */
  readonly onMisled: (failure: Failure, askedAt: number) => void
}

/** Reads a held reply if it counts. Otherwise discards the reply and sends the command again. */
export type HeldReply = (counts: boolean) => void

export class Gate {
  state: State = { _tag: "Opening", lost: undefined }
  /** Increases each time the connection closes. */
  epoch = 0
  /**
   * When the current connection was established, or `Infinity` if there is none. A call may have waited before that,
   * and this connection is not to blame for it.
   */
  openedAt = Infinity
  lastError: Error | undefined
  /** Whether the connection is ready for commands, and the gate has finished asking the server for its identity. */
  isUp = false
  /** Whether this connection has answered a command. */
  isProven = false
  /** Whether this connection of a caller's ioredis client has given a command the reply to another one. */
  isOutOfStep = false
  /** The warnings since the gate was last open, so that a repeated failure is logged once. */
  private readonly warned = new Set<string>()
  /** Why the gate has last destroyed a connection that was in use. */
  private leftBecause: string | undefined
  /** The driver's socket when the connection became ready. */
  stream: Client["stream"] | undefined
  /** The socket that the gate destroyed, until the driver reports that it has closed. */
  dead: Client["stream"] | undefined
  /** Replies that wait until it is certain on which server, and in which database, their commands ran. */
  held: Array<HeldReply> | undefined
  /** What the current server reported about itself. While there is no connection, this is the previous server. */
  server: Server | undefined
  readonly client: Client

  constructor(readonly options: Options) {
    this.client = options.connection.client
  }

  /** Follows the driver's events until the scope closes, starting from the client's current state. */
  readonly follow: Effect.Effect<void, never, Scope.Scope> = Effect.suspend(() => {
    const { client, enter, onClose, onConnect, onEnd, onError, onReady } = this
    const events = { connect: onConnect, ready: onReady, close: onClose, end: onEnd, error: onError, select: enter }
    return Effect.andThen(
      Effect.andThen(
        Effect.addFinalizer(() => Effect.sync(() => this.become({ _tag: "Opening", lost: undefined }))),
        Driver.listen(client, events)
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

  become(state: State): void {
    const change = Number(state._tag === "Open") - Number(this.state._tag === "Open")
    if (change !== 0) metrics().connected[this.options.purpose](change)
    this.state = state
  }

  readonly onConnect = (): void => {
    this.openedAt = monotonic(this.options.clock)
    this.options.onConnect(this.openedAt)
  }

  readonly onReady = (): void => {
    // The driver may report `ready` for a socket that the gate has just destroyed.
    if (this.dead !== undefined && this.client.stream === this.dead) return
    this.stream = this.client.stream
    if (this.options.onServer !== undefined) return this.identify(this.options.onServer)
    this.isUp = true
    this.enter()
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
   * R40, R41: asks the server for its identity before it gets any command. A server that does not report one is used
   * anyway.
   */
  identify(onServer: NonNullable<Options["onServer"]>): void {
    const { client, options: { clock, connection, prefix } } = this
    const askedAt = monotonic(clock)
    const settle = this.hold()
    const learn = (server: Server | undefined, unproven?: Failure): void =>
      settle(() => {
        if (unproven !== undefined) {
          this.warn(`Cannot use Redis: ${messageOf(unproven.cause)}`)
          this.destroy(unproven)
          return false
        }
        this.isUp = true
        this.server = server
        if (connection.owned && !connection.isNode && server?.isReplica) {
          this.leaveServer(stacklessError("READONLY it is a replica"))
          return false
        }
        if (prefix !== undefined && client.isReplaced === true) this.logReplacement()
        onServer(server, askedAt, monotonic(clock))
        this.enter()
        return true
      })
    const info = client.info()
    if (client.home === undefined || prefix === undefined) {
      return void info.then((info) => learn(Servers.read(info)), () => learn(undefined))
    }
    const identity = info.then(Servers.read, () => undefined)
    Promise.all([identity, client.home.check(prefix, identity)]).then((found) => learn(...found))
  }

  private logReplacement(): void {
    const why = this.leftBecause ?? "the previous one could not be used"
    this.leftBecause = undefined
    this.warn(`Uses a new connection to Redis at ${Driver.addressOf(this.client)} in place of your client's: ${why}`)
  }

  private warn(words: string): void {
    if (!this.warned.has(words)) this.options.warn(words)
    this.warned.add(words)
  }

  /**
   * R52: a command has got the reply to another one. Destroys the connection, or stops using it if it belongs to a
   * caller's ioredis client.
   */
  distrust(): void {
    // An earlier reply may have closed the gate already.
    if (!this.isUp || this.isOutOfStep) return
    const failure = Distrust.outOfStep(this.client)
    if (this.options.connection.owned) {
      this.options.connection.opener?.onDetour()
      this.lastError = stacklessError("its replies did not match their commands")
      this.warn(`Leaves a connection to Redis at ${Driver.addressOf(this.client)}: ${this.lastError.message}`)
      return this.destroy(undefined, this.lastError)
    }
    this.isOutOfStep = true
    this.warn(`Cannot use Redis: ${failure.cause.message}`)
    this.turnAway(failure)
  }

  /** Opens the gate again if the connection returns a new tag. It may have been a single reply that was changed. */
  private testStep(): void {
    const tag = Tags.next()
    const settle = this.hold()
    const learn = (reply: unknown): void =>
      settle(() => {
        this.isOutOfStep = reply !== tag
        if (!this.isOutOfStep) this.enter()
        else this.options.onMisled(Distrust.outOfStep(this.client), Infinity)
        return true
      })
    this.client.call("ping", tag).then(learn, learn)
  }

  /**
   * Holds replies back until the returned function is called. That function does nothing if the connection has closed.
   */
  hold(): (decide: () => boolean) => void {
    const held: Array<HeldReply> = []
    this.held = held
    return (decide) => {
      if (this.held !== held) return
      this.held = undefined
      const counts = decide()
      for (const read of held) read(counts)
    }
  }

  /**
   * R40: whether the error shows that the server is not a primary. If so, the gate leaves that server. Always false for
   * a caller's ioredis client and for a server of a cluster.
   */
  isRefusedBy(error: unknown): boolean {
    const { isNode = false, owned } = this.options.connection
    if (!owned || isNode || !Failures.isNoPrimary(error)) return false
    this.leaveServer(stacklessError(Failures.explained(error)))
    return true
  }

  /** Destroys the connection, because the next one may lead to a primary. */
  leaveServer(error: Error): void {
    const { client, options: { connection } } = this
    // An earlier reply may have made the gate leave this server already.
    if (!connection.owned || !this.isUp) return
    this.isUp = false
    this.openedAt = Infinity
    this.leftBecause = error.message
    client.home?.unbind()
    connection.opener?.onDetour()
    this.turnAway(Failures.cannotConnect(client, error, true))
    client.stream?.destroy(error)
  }

  /**
   * Opens the gate once the connection is in its database, and closes it if the connection switches to another one. The
   * driver continues in database 0 if the server refuses `SELECT`, and other code that shares the client may switch its
   * database.
   */
  readonly enter = (): void => {
    const { database } = this.options
    if (!this.isUp || this.held !== undefined || this.state._tag === "Open" && !this.isElsewhere()) return
    if (this.isOutOfStep) this.testStep()
    else if (database === undefined || database === 0 || this.isElsewhere()) this.arrive()
    else this.select(database)
  }

  isElsewhere(): boolean {
    const { database } = this.options
    return database !== undefined && database !== Driver.databaseOf(this.client)
  }

  arrive(): void {
    const { database, onOpen } = this.options
    if (database !== undefined && this.isElsewhere()) {
      return this.turnAway(Failures.elsewhere(database, Driver.databaseOf(this.client)))
    }
    this.warned.clear()
    this.become({ _tag: "Open" })
    this.options.connection.opener?.onOpen()
    onOpen()
  }

  select(database: number): void {
    const askedAt = monotonic(this.options.clock)
    const settle = this.hold()
    const learn = (refusal: Failure | undefined): void =>
      settle(() => {
        if (refusal === undefined) this.arrive()
        else {
          const failure = Failures.cannotSelect(database, refusal)
          this.become({ _tag: "Away", failure })
          this.options.onMisled(failure, askedAt)
        }
        return true
      })
    this.client.select(database).then(
      (reply) => learn(reply === "OK" ? undefined : Failures.unreadable("SELECT", reply)),
      (error: unknown) => learn(Failures.classify(error))
    )
  }

  turnAway(failure: Failure): void {
    this.become({ _tag: "Away", failure })
    this.options.onAway(failure)
  }

  readonly onClose = (): void => {
    const { dead } = this
    this.dead = undefined
    // If the gate destroyed this socket itself, it has called `close` already.
    if (dead === undefined || dead !== this.client.stream) this.close()
    else this.lastError = undefined
  }

  close(why?: Failure): void {
    const { client, held = [], lastError, openedAt } = this
    this.epoch++
    this.openedAt = Infinity
    this.isUp = false
    this.isProven = false
    this.isOutOfStep = false
    this.lastError = undefined
    this.held = undefined
    if (this.state._tag === "Open") this.become({ _tag: "Opening", lost: Failures.lost(client, lastError) })
    else this.turnAway(why ?? Failures.cannotConnect(client, lastError, openedAt < Infinity))
    // The driver has received these replies, so it does not send the commands again. The link does.
    for (const read of held) read(false)
  }

  readonly onEnd = (): void => {
    const { client, lastError, state } = this
    const last = state._tag === "Away" ? state.failure : state._tag === "Opening" ? state.lost : undefined
    // A refusal, such as that of a wrong password, stays true.
    if (last?.reason === "Refused") return this.turnAway(last)
    const why = lastError ?? last?.cause
    this.turnAway(why === undefined ? Failures.ended(client) : Distrust.gaveUp(client, why))
  }

  readonly onError = (error: Error): void => {
    this.lastError = error
    // The driver has no address to connect to, so no `close` event will follow.
    if (Failures.hasNoAddress(error)) this.turnAway(Failures.cannotConnect(this.client, error, false))
  }

  /** Records the first answer on this connection. */
  prove(): void {
    this.isProven = true
    this.options.connection.opener?.onAnswer()
  }

  /**
   * When the current handshake began. `Infinity` if there is none, or if the library may not destroy the connection.
   */
  shakesSince(): number {
    return this.options.connection.owned && !this.isUp ? this.openedAt : Infinity
  }

  /** Replaces a connection that has left a call or its handshake unanswered for too long. */
  destroyIfDead(now: number, timeoutMillis: number): void {
    const { client, options } = this
    // The alarm of the link rings at this sum. A difference could be rounded otherwise, and the alarm would ring again.
    if (!options.connection.owned || now < this.openedAt + timeoutMillis) return
    this.destroy(Failures.notReady(client, options.commandTimeout))
  }

  /** Replaces a dead connection. */
  replace(why: Error): void {
    this.lastError = why
    this.destroy(undefined, why)
  }

  private destroy(failure: Failure | undefined, why?: Error): void {
    const { stream } = this.client
    this.dead = stream
    if (this.isUp) this.leftBecause = why?.message ?? "it did not answer within `commandTimeout`"
    // Closes the gate now, not when the driver reports it, so that later commands use the new connection.
    this.close(failure)
    stream?.destroy(why)
  }
}
