/** Adapts a caller's node-redis client, and opens its duplicate for messages. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { currentFiber } from "../../helpers.js"
import type { Connection, Place, Socket } from "./driver.js"
import { Adapter } from "./driver.js"
import { logStateChanges, pauseBefore, untilServed } from "./opening.js"
import type { NodeRedisClient } from "./otherClients.js"

/** Requests replies in their default form, whatever the program has set for its own commands. */
const plain = { typeMapping: {}, timeout: undefined, abortSignal: undefined }

const placeOf = ({ options }: NodeRedisClient): Place => {
  const { host = "localhost", path, port = 6379, tls }: Place = options?.socket ?? {}
  const keyPrefix = options !== undefined && "keyPrefix" in options ? String(options.keyPrefix ?? "") : ""
  return { host, port, path, tls, db: options?.database, keyPrefix }
}

/**
 * Adapts a client. node-redis has no event for a closed connection. It emits `error`, and the client is then not ready.
 * It subscribes again by itself before it is ready.
 */
export class NodeRedis extends Adapter {
  readonly hint = "Call its method `connect` first"
  readonly options: Place
  /** A new object for each connection. */
  stream: Socket
  private isConnected = false
  private isEnded = false

  private raw: NodeRedisClient

  constructor(
    /** Creates a client with the same options. */
    private readonly duplicate: () => NodeRedisClient,
    /** A caller's client. The adapter uses it as long as it answers, and never closes it. */
    private readonly lent?: NodeRedisClient
  ) {
    super()
    this.raw = lent ?? duplicate()
    this.options = placeOf(this.raw)
    this.stream = this.newSocket()
  }

  get status(): string {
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
    this.raw = this.lent ?? this.raw
  }

  /** Stops using the client, and destroys it unless it belongs to the caller. */
  close(): void {
    const { lent, listeners, raw } = this
    for (const [event, listener] of Object.entries(listeners)) raw.off(event, listener)
    if (raw === lent) return
    // Without a listener, an error would end the process.
    raw.on("error", () => {})
    if (raw.isOpen) raw.destroy()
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
    if (this.isEnded || !this.hasHandlers()) return
    this.close()
    this.raw = this.duplicate()
    this.attach()
    if (why !== undefined) this.emit("error", why)
    this.connect()
    this.onClose()
    this.abandon(why)
  }

  connect(): Promise<unknown> {
    // The event `error` reports why this failed.
    return this.raw.connect().catch(() => {})
  }

  protected send(command: string, args: ReadonlyArray<string>): Promise<unknown> {
    return this.untilAbandoned(this.raw.sendCommand([command, ...args], plain))
  }

  private readonly onMessage = (message: string, channel: string) => this.emit("message", channel, message)

  subscribe(channel: string): Promise<unknown> {
    return this.raw.subscribe(channel, this.onMessage)
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.raw.unsubscribe(channel, this.onMessage)
  }
}

/** Creates a client with the options of the given one. */
const duplicate = (
  client: NodeRedisClient,
  reconnectStrategy: false | ((retries: number) => number)
): NodeRedisClient =>
  client.duplicate({
    socket: {
      ...client.options?.socket ?? {},
      reconnectStrategy,
      // A subscriber can be silent for a long time. The library detects dead connections itself.
      socketTimeout: undefined
    },
    // Otherwise node-redis can move to another server without an event.
    maintNotifications: "disabled",
    clientSideCache: undefined,
    disableOfflineQueue: false
  })

/** Returns a function that creates such clients. They never stop reconnecting. */
const duplicatesOf = (client: NodeRedisClient, random: () => number) => () =>
  duplicate(client, (retries) => pauseBefore(retries + 1, random()))

/** Succeeds when the server has answered on a new connection. Tries to connect only once, and closes the connection. */
const reach = (client: NodeRedisClient): Effect.Effect<void, unknown> =>
  Effect.tryPromise((signal) => {
    const another = duplicate(client, false)
    const close = () => {
      if (another.isOpen) another.destroy()
    }
    another.on("error", () => {})
    signal.addEventListener("abort", close)
    const evaluate = (lua: string) => another.sendCommand(["EVAL", lua, "0"], plain)
    return another.connect().then(() => untilServed(evaluate)).finally(close)
  })

/**
 * The adapter of each client. All layers on a client share it, because Node warns of a leak from the eleventh listener
 * on.
 */
const adapted = new WeakMap<NodeRedisClient, NodeRedis>()

const needsOne = "effect-dlock: `RedisLayer.layerNodeRedis` needs a client of `createClient`. For a cluster or " +
  "Sentinel use `RedisLayer.layerCluster` or `RedisLayer.layerSentinel`, which need ioredis"

/** Uses a caller's client. If its connection is dead, the library opens one of its own. */
export const lend = (client: NodeRedisClient): Effect.Effect<Connection> =>
  Effect.flatMap(currentFiber, (fiber) => {
    if (!("select" in client)) return Effect.die(new TypeError(needsOne))
    const found = adapted.get(client) ?? new NodeRedis(duplicatesOf(client, Edition.randomOf(fiber)), client)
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
        Effect.sync(() => new NodeRedis(duplicatesOf(client, Edition.randomOf(fiber)))),
        (own) => Effect.sync(() => own.end())
      ),
      (own) => {
        const onOpen = logStateChanges(own, name, fiber)
        own.connect()
        const opener = { onOpen, onDetour: () => {}, onAnswer: () => {} }
        return { client: own, owned: true, opener, reach: reach(client) }
      }
    ))
