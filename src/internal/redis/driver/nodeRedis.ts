/** Adapts a caller's node-redis client, and opens its duplicate for messages. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { detached } from "../../background.js"
import { currentFiber } from "../../helpers.js"
import type { Borrower } from "../connection/home.js"
import { Home } from "../connection/home.js"
import type { AdaptedSocket, Connection, Place } from "./driver.js"
import { Adapter } from "./driver.js"
import { connectMillisMax, logStateChanges, pauseBefore, untilServed } from "./opening.js"
import type { NodeRedisClient } from "./otherClients.js"
import { mistakeIn } from "./otherClients.js"

/** The type of a bulk string in the protocol of Redis. */
const bulkString = "$".charCodeAt(0)

/**
 * Overrides what the program has set for its own commands. Requests strings as bytes, because node-redis before 5.9
 * decodes each chunk of a string by itself, which destroys a character that spans two chunks.
 */
const plain = { typeMapping: { [bulkString]: Buffer }, timeout: undefined, abortSignal: undefined }

const decode = (reply: unknown): unknown =>
  Buffer.isBuffer(reply) ? reply.toString() : Array.isArray(reply) ? reply.map(decode) : reply

export const keyPrefixOf = ({ options }: NodeRedisClient): string =>
  options !== undefined && "keyPrefix" in options ? String(options.keyPrefix ?? "") : ""

const placeOf = (client: NodeRedisClient): Place => {
  const { options } = client
  const { host = "localhost", path, port = 6379, tls }: Place = options?.socket ?? {}
  return { host, port, path, tls, db: options?.database, keyPrefix: keyPrefixOf(client) }
}

/**
 * Adapts a client. node-redis has no event for a closed connection. It emits `error`, and the client is then not ready.
 * It subscribes again by itself before it is ready.
 */
export class NodeRedis extends Adapter implements Borrower {
  readonly hint = "Call its method `connect` first"
  readonly options: Place
  /** A new object for each connection. */
  stream: AdaptedSocket
  private isConnected = false
  private isEnded = false
  home: Home | undefined
  /** Runs between two connections. */
  private pause: Edition.AnyFiber | undefined

  private readonly random: () => number
  private readonly start: Edition.Start<never>

  private raw: NodeRedisClient
  /** The same client, unless it is the caller's. */
  private own: Duplicate | undefined

  constructor(
    /** A caller's client. The adapter never closes it. */
    private readonly callers: NodeRedisClient,
    fiber: Edition.AnyFiber,
    /** Whether the adapter uses that client as long as it answers. Otherwise it uses only duplicates. */
    private readonly borrows: boolean
  ) {
    super()
    this.random = Edition.randomOf(fiber)
    this.start = Edition.starter<never>(fiber)
    this.raw = borrows ? callers : this.newDuplicate()
    this.home = borrows ? new Home(this) : undefined
    this.options = placeOf(callers)
    this.stream = this.newSocket()
  }

  /** Such a client never stops reconnecting. */
  private newDuplicate(): NodeRedisClient {
    this.own = duplicate(this.callers, (retries) => pauseBefore(retries + 1, this.random()))
    return this.own.client
  }

  get isReplaced(): boolean {
    return this.borrows && this.raw !== this.callers
  }

  moveTo(database: number): Promise<unknown> {
    return this.untilAbandoned(this.raw.select(database))
  }

  get status(): string {
    if (this.pause !== undefined) return "reconnecting"
    if (this.raw.isReady) return "ready"
    if (!this.raw.isOpen) return "end"
    return this.isConnected ? "connect" : "connecting"
  }

  private readonly onConnect = () => {
    this.isConnected = true
    this.emit("connect")
  }

  private readonly onReady = () => {
    this.isConnected = true
    this.stream = this.newSocket()
    this.emit("ready")
  }

  private readonly onError = (error: unknown) => {
    // The connection still works.
    if (this.raw.isReady) return
    this.emit("error", error)
    this.onClose()
  }

  private readonly onClose = () => {
    this.isConnected = false
    this.home?.unbind()
    this.emit("close")
    this.emit(this.raw.isOpen ? "reconnecting" : "end")
  }

  private readonly listeners = { connect: this.onConnect, ready: this.onReady, error: this.onError, end: this.onClose }

  protected override attach(): void {
    for (const [event, listener] of Object.entries(this.listeners)) this.raw.on(event, listener)
  }

  /** Runs when the last layer has closed. The next layer starts with the caller's client again. */
  protected override detach(): void {
    this.close()
    if (!this.borrows) return
    this.raw = this.callers
    this.home = new Home(this)
  }

  /** Stops using the client, and destroys it unless it belongs to the caller. */
  close(): void {
    const { listeners, own, raw } = this
    for (const [event, listener] of Object.entries(listeners)) raw.off(event, listener)
    if (this.pause !== undefined) Edition.interrupt(this.pause)
    this.pause = this.own = undefined
    own?.destroy()
  }

  end(): void {
    this.isEnded = true
    this.close()
  }

  /**
   * Connects again with a new client, because a destroyed client behaves differently in each version. The option
   * `socketTimeout` of node-redis does not detect a dead connection while commands are written to it.
   */
  protected replace(why: Error | undefined): void {
    // Several layers can destroy the same connection.
    if (this.isEnded || !this.hasHandlers() || this.pause !== undefined) return
    const { attempt, goesBack } = this.home?.leave() ?? { attempt: 1, goesBack: false }
    this.close()
    const goOn = Effect.delay(Effect.sync(() => this.goOn(goesBack)), pauseBefore(attempt, this.random()))
    this.pause = detached(() => this.start(goOn))
    this.isConnected = false
    if (why !== undefined) this.emit("error", why)
    this.emit("close")
    this.emit("reconnecting")
    this.abandon(why)
  }

  private goOn(goesBack: boolean): void {
    this.pause = undefined
    this.raw = goesBack ? this.callers : this.newDuplicate()
    this.attach()
    if (!goesBack) this.connect()
    else if (!this.raw.isReady) this.onClose()
    else {
      this.onConnect()
      this.onReady()
    }
  }

  connect(): Promise<unknown> {
    // The event `error` reports why this failed.
    return this.raw.connect().catch(() => {})
  }

  protected send(command: string, args: ReadonlyArray<string>): Promise<unknown> {
    return this.untilAbandoned(this.raw.sendCommand([command, ...args], plain).then(decode))
  }

  private readonly onMessage = (message: string, channel: string) => {
    this.stream.bytesRead++
    this.emit("message", channel, message)
  }

  subscribe(channel: string): Promise<unknown> {
    return this.untilAbandoned(this.raw.subscribe(channel, this.onMessage))
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.untilAbandoned(this.raw.unsubscribe(channel, this.onMessage))
  }
}

interface Duplicate {
  readonly client: NodeRedisClient
  readonly destroy: () => void
}

/** Creates a client with the options of the given one. `pause` returns false to stop reconnecting. */
const duplicate = (of: NodeRedisClient, pause: (retries: number) => number | false): Duplicate => {
  // Before 6.4, `destroy` misses a socket that is still connecting, which then keeps the process alive.
  const closing = new AbortController()
  const { signal } = closing
  const socket: { readonly connectTimeout?: number } = of.options?.socket ?? {}
  const client = of.duplicate({
    socket: {
      ...socket,
      signal,
      connectTimeout: socket.connectTimeout || connectMillisMax,
      reconnectStrategy: (retries: number) => !signal.aborted && pause(retries),
      // A subscriber can be silent for a long time. The library detects dead connections itself.
      socketTimeout: undefined
    },
    // Otherwise node-redis can move to another server without an event.
    maintNotifications: "disabled",
    clientSideCache: undefined,
    disableOfflineQueue: false
  })
  // Without a listener, an error would end the process.
  client.on("error", () => {})
  const destroy = () => {
    if (client.isOpen) client.destroy()
    closing.abort()
  }
  return { client, destroy }
}

/** Succeeds when the server has answered on a new connection. Tries to connect only once, and closes the connection. */
export const reach = (of: NodeRedisClient): Effect.Effect<void, unknown> =>
  Effect.tryPromise((signal) => {
    const { client, destroy } = duplicate(of, () => false)
    signal.addEventListener("abort", destroy)
    const evaluate = (lua: string) => client.sendCommand(["EVAL", lua, "0"], plain)
    return client.connect().then(() => untilServed(evaluate)).finally(destroy)
  })

/**
 * The adapter of each client. All layers on a client share it, because Node warns of a leak from the eleventh listener
 * on.
 */
const adapted = new WeakMap<NodeRedisClient, NodeRedis>()

/** Uses a caller's client. If its connection is dead, the library opens one of its own. */
export const lend = (client: NodeRedisClient): Effect.Effect<Connection> =>
  Effect.flatMap(currentFiber, (fiber) => {
    const mistake = mistakeIn("layerNodeRedis", client)
    if (mistake !== undefined) return Effect.die(mistake)
    const found = adapted.get(client) ?? new NodeRedis(client, fiber, true)
    adapted.set(client, found)
    return Effect.succeed({
      client: found,
      owned: true,
      reach: reach(client),
      openAnother: (purpose) => openDuplicate(client, purpose)
    })
  })

/** Opens a connection with the options of the client, and closes it with the scope. Does not wait until it is ready. */
const openDuplicate = (client: NodeRedisClient, name: string): Effect.Effect<Connection, never, Scope.Scope> =>
  Effect.flatMap(currentFiber, (fiber) =>
    Effect.map(
      Effect.acquireRelease(
        Effect.sync(() => new NodeRedis(client, fiber, false)),
        (own) => Effect.sync(() => own.end())
      ),
      (own) => {
        const onOpen = logStateChanges(own, name, fiber)
        own.connect()
        const opener = { onOpen, onDetour: () => {}, onAnswer: () => {} }
        return { client: own, owned: true, opener, reach: reach(client) }
      }
    ))
