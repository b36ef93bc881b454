/** Adapts a caller's node-redis client, and opens its duplicate for messages. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { getEventListeners } from "node:events"
import { detached } from "../../background.js"
import { currentFiber } from "../../helpers.js"
import type { ReplaceableClient } from "../connection/databasePin.js"
import { DatabasePin } from "../connection/databasePin.js"
import type { AdaptedStream } from "./adapter.js"
import { Adapter } from "./adapter.js"
import type { Connection, Endpoint } from "./driver.js"
import { connectMillisMax, logStateChanges, reconnectDelay, untilResponsive } from "./opening.js"
import type { NodeRedisClient } from "./otherClients.js"
import { checkAdapted } from "./wrongClient.js"

/** The type of a bulk string in the protocol of Redis. */
const bulkString = "$".charCodeAt(0)

/**
 * Overrides what the program has set for its own commands. Requests strings as bytes, because node-redis before 5.9
 * decodes each chunk of a string by itself, which destroys a character that spans two chunks.
 */
const commandOptions = { typeMapping: { [bulkString]: Buffer }, timeout: undefined, abortSignal: undefined }

const decode = (reply: unknown): unknown =>
  Buffer.isBuffer(reply) ? reply.toString() : Array.isArray(reply) ? reply.map(decode) : reply

export const keyPrefixOf = ({ options }: NodeRedisClient): string =>
  options !== undefined && "keyPrefix" in options ? String(options.keyPrefix ?? "") : ""

const endpointOf = (client: NodeRedisClient): Endpoint => {
  const { options } = client
  const { host = "localhost", path, port = 6379, tls }: Endpoint = options?.socket ?? {}
  return { host, port, path, tls, db: options?.database, keyPrefix: keyPrefixOf(client) }
}

/**
 * Adapts a client. node-redis has no event for a closed connection. It emits `error`, and the client is then not ready.
 * It subscribes again by itself before it is ready.
 */
export class NodeRedis extends Adapter implements ReplaceableClient {
  readonly hint = "Call its method `connect` first"
  readonly options: Endpoint
  /** A new object for each connection. */
  stream: AdaptedStream
  private isConnected = false
  private isEnded = false
  pin: DatabasePin | undefined
  /** The delay before the next connection, while it runs. */
  private pause: Edition.AnyFiber | undefined

  private readonly random: () => number
  private readonly start: Edition.Start<never>

  private current: NodeRedisClient
  /** Set if `current` is a duplicate, which the adapter has to destroy. */
  private own: Duplicate | undefined

  constructor(
    /** A caller's client. The adapter never closes it. */
    private readonly original: NodeRedisClient,
    fiber: Edition.AnyFiber,
    /** Whether the adapter uses that client as long as it answers. Otherwise it uses only duplicates. */
    private readonly usesOriginal: boolean
  ) {
    super()
    this.random = Edition.randomOf(fiber)
    this.start = Edition.starter<never>(fiber)
    this.current = usesOriginal ? original : this.newDuplicate()
    this.pin = usesOriginal ? new DatabasePin(this) : undefined
    this.options = endpointOf(original)
    this.stream = this.newStream()
  }

  /** Creates a duplicate that never stops reconnecting. */
  private newDuplicate(): NodeRedisClient {
    this.own = duplicate(this.original, (retries) => reconnectDelay(retries + 1, this.random()))
    return this.own.client
  }

  get isReplaced(): boolean {
    return this.usesOriginal && this.current !== this.original
  }

  moveTo(database: number): Promise<unknown> {
    return this.untilAbandoned(this.current.select(database))
  }

  get status(): string {
    if (this.pause !== undefined) return "reconnecting"
    if (this.current.isReady) return "ready"
    if (!this.current.isOpen) return "end"
    return this.isConnected ? "connect" : "connecting"
  }

  private readonly onConnect = () => {
    this.isConnected = true
    this.emit("connect")
  }

  private readonly onReady = () => {
    this.isConnected = true
    this.stream = this.newStream()
    this.emit("ready")
  }

  private readonly onError = (error: unknown) => {
    // The connection still works.
    if (this.current.isReady) return
    this.emit("error", error)
    this.onClose()
  }

  private readonly onClose = () => {
    this.isConnected = false
    this.pin?.unpinServer()
    this.emit("close")
    this.emit(this.current.isOpen ? "reconnecting" : "end")
  }

  private readonly listeners = { connect: this.onConnect, ready: this.onReady, error: this.onError, end: this.onClose }

  protected override attach(): void {
    for (const [event, listener] of Object.entries(this.listeners)) this.current.on(event, listener)
  }

  /** Runs when the last layer has closed. The next layer starts with the caller's client again. */
  protected override detach(): void {
    this.close()
    if (!this.usesOriginal) return
    this.current = this.original
    this.pin = new DatabasePin(this)
  }

  /** Stops using the client, and destroys it unless it belongs to the caller. */
  close(): void {
    const { listeners, own, current } = this
    for (const [event, listener] of Object.entries(listeners)) current.off(event, listener)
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
    const { attempt, reverts } = this.pin?.leave() ?? { attempt: 1, reverts: false }
    this.close()
    const reconnect = Effect.delay(Effect.sync(() => this.reconnect(reverts)), reconnectDelay(attempt, this.random()))
    this.pause = detached(() => this.start(reconnect))
    this.isConnected = false
    if (why !== undefined) this.emit("error", why)
    this.emit("close")
    this.emit("reconnecting")
    this.abandon(why)
  }

  private reconnect(reverts: boolean): void {
    this.pause = undefined
    this.current = reverts ? this.original : this.newDuplicate()
    this.attach()
    if (!reverts) this.connect()
    else if (!this.current.isReady) this.onClose()
    else {
      this.onConnect()
      this.onReady()
    }
  }

  connect(): Promise<unknown> {
    // The event `error` reports why this failed.
    return this.current.connect().catch(() => {})
  }

  protected send(command: string, args: ReadonlyArray<string>): Promise<unknown> {
    return this.untilAbandoned(this.current.sendCommand([command, ...args], commandOptions).then(decode))
  }

  private readonly onMessage = (message: string, channel: string) => {
    this.stream.bytesRead++
    this.emit("message", channel, message)
  }

  subscribe(channel: string): Promise<unknown> {
    return this.untilAbandoned(this.current.subscribe(channel, this.onMessage))
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.untilAbandoned(this.current.unsubscribe(channel, this.onMessage))
  }
}

interface Duplicate {
  readonly client: NodeRedisClient
  readonly destroy: () => void
}

/** Creates a client with the options of the given one. `pause` returns false to stop reconnecting. */
const duplicate = (source: NodeRedisClient, pause: (retries: number) => number | false): Duplicate => {
  // Before 6.4, `destroy` misses a socket that is still connecting, which then keeps the process alive.
  const closing = new AbortController()
  const { signal } = closing
  const socket: { readonly connectTimeout?: number } = source.options?.socket ?? {}
  const client = source.duplicate({
    socket: {
      ...socket,
      signal,
      connectTimeout: socket.connectTimeout || connectMillisMax,
      reconnectStrategy: (retries: number) => {
        // Node adds a listener to the signal for each socket, and leaves it there after the socket has closed.
        for (const listener of getEventListeners(signal, "abort")) {
          signal.removeEventListener("abort", listener as () => void)
        }
        return !signal.aborted && pause(retries)
      },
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
export const reach = (source: NodeRedisClient): Effect.Effect<void, unknown> =>
  Effect.tryPromise((signal) => {
    const { client, destroy } = duplicate(source, () => false)
    signal.addEventListener("abort", destroy)
    const evaluate = (lua: string) => client.sendCommand(["EVAL", lua, "0"], commandOptions)
    return client.connect().then(() => untilResponsive(evaluate)).finally(destroy)
  })

/**
 * The adapter of each client. All layers on a client share it, because Node warns of a leak from the eleventh listener
 * on.
 */
const adapted = new WeakMap<NodeRedisClient, NodeRedis>()

/** Uses a caller's client. If its connection is dead, the library opens one of its own. */
export const fromClient = (client: NodeRedisClient): Effect.Effect<Connection> =>
  Effect.flatMap(Effect.andThen(checkAdapted("nodeRedis", client), currentFiber), (fiber) => {
    const found = adapted.get(client) ?? new NodeRedis(client, fiber, true)
    adapted.set(client, found)
    return Effect.succeed({
      client: found,
      // The adapter can replace its connection, and leaves the caller's client untouched when it does.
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
