/**
 * What the library needs from a Redis client. The client of ioredis has this shape, so most programs need no adapter.
 * The adapters for other clients extend `Adapter`.
 *
 * The library sends nothing before the event `ready`, and nothing after `close`.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { BackendError } from "../../../DlockError.js"
import { defined } from "../../assert.js"
import { detached } from "../../background.js"
import type { Server } from "../connection/server.js"

/** The socket of one connection. Each connection of a client has another object. */
export interface Socket {
  /** Grows when something arrives. See `hidesBytes`. */
  readonly bytesRead: number
  /**
   * Closes the connection. The client then connects again, and emits `close` in a later step. Never called for a
   * caller's ioredis client.
   */
  readonly destroy: (why?: Error) => unknown
}

/** `wait`: a command opens the connection. `connect`: connected, but not ready for commands. `end`: closed for good. */
export type Status = "wait" | "connecting" | "connect" | "ready" | "close" | "reconnecting" | "end"

/** Where a client connects to. */
export interface Place {
  readonly host?: string | undefined
  readonly port?: number | undefined
  readonly path?: string | undefined
  readonly db?: number | undefined
  /** The prefix that the client adds to each key. */
  readonly keyPrefix?: string | undefined
  readonly tls?: unknown
  /** The sentinels that monitor the primary `name`. */
  readonly sentinels?: unknown
  readonly name?: string | null | undefined
}

export type Handler = (...args: ReadonlyArray<unknown>) => void

/** What the gate needs of `Home`, which decides whether a connection sees the data of a caller's client. */
export interface Proof {
  readonly unbind: () => void
  readonly check: (
    prefix: string,
    identity: Promise<Server | undefined>
  ) => Promise<Pick<BackendError, "reason" | "outcome" | "cause"> | undefined>
}

export interface Client {
  readonly status: string
  readonly stream: Socket
  readonly options: Place
  /** The database that the connection uses, if the client knows it. */
  readonly condition?: { readonly select: number } | null
  readonly isCluster: boolean
  /**
   * Whether the client fails the commands of a lost connection. The library then sends them again, which ioredis does
   * by itself. A client that forgets may also change its connection without an event, so the order of its commands
   * proves nothing (R15).
   */
  readonly forgets?: boolean
  /** Whether the client writes its commands only after the current turn of the event loop. */
  readonly writesLate?: boolean
  /** Whether `bytesRead` counts only whole replies and messages, so that a long one shows no progress. */
  readonly hidesBytes?: boolean
  /** Where the locks are, if the library may replace the connection of a caller (R53). */
  readonly home?: Proof | undefined
  /** Whether commands go to such a replacement. */
  readonly isReplaced?: boolean
  /** What to do if the client is closed. */
  readonly hint?: string
  readonly connect: () => Promise<unknown>
  readonly evalsha: (sha: string, keysCount: number, ...keysAndArgs: Array<string | number>) => Promise<unknown>
  readonly eval: (lua: string, keysCount: number, ...keysAndArgs: Array<string | number>) => Promise<unknown>
  /** Sends a command without keys. */
  readonly call: (command: string, ...args: Array<string | number>) => Promise<unknown>
  readonly info: () => Promise<unknown>
  readonly time: () => Promise<unknown>
  readonly ping: () => Promise<unknown>
  readonly select: (database: number) => Promise<unknown>
  /** Messages arrive as the event `message`. */
  readonly subscribe: (channel: string) => Promise<unknown>
  readonly unsubscribe: (channel: string) => Promise<unknown>
  readonly on: (event: string, handler: Handler) => unknown
  readonly off: (event: string, handler: Handler) => unknown
}

/** A caller's client for a cluster. Only ioredis has one. */
export interface ClusterClient extends Client {
  /** For each slot, the names of its servers, the primary first. */
  readonly slots: ReadonlyArray<ReadonlyArray<string>>
  readonly nodes: (role?: "master") => ReadonlyArray<Client>
}

/** SAFETY: called only for a client with `isCluster`. */
export const clusterOf = (client: Client): ClusterClient => client as ClusterClient

export interface Address {
  readonly host: string
  readonly port: number
}

/** The address of a server that the client of a cluster knows. */
export const nodeAddress = ({ host, port }: Pick<Place, "host" | "port">): Address => ({
  host: defined(host, "a server of a cluster has a host"),
  port: defined(port, "a server of a cluster has a port")
})

/** A client, and what its driver can do with the connection. */
export interface Connection {
  readonly client: Client
  /**
   * Whether the library may destroy the connection and open a new one. False for a caller's ioredis client. The name is
   * public: a program can build the value of `RedisLayer.Redis` by itself.
   */
  readonly owned: boolean
  /** Callbacks for the code that opened the connection. */
  readonly opener?: Opener
  /**
   * Whether the connection leads to a server of a cluster. Such a server redirects commands for slots that it does not
   * serve, so the gate does not look for a primary.
   */
  readonly isNode?: boolean
  readonly cluster?: ClusterAccess
  /** Finds the address to connect to, if it is not known at first. Nothing is sent before this ends. */
  readonly locate?: Effect.Effect<void>
  /** Succeeds when the server answers on a new connection. If absent, the link does not check this connection. */
  readonly reach?: Effect.Effect<void, unknown>
  /** Opens another connection to the same place. Absent if the driver cannot do that. */
  readonly openAnother?: (purpose: Purpose) => Effect.Effect<Connection, BackendError, Scope.Scope>
}

/** What another connection is for. `replicas` asks whether replicas have confirmed a grant. */
export type Purpose = "messages" | "replicas"

export interface ClusterAccess {
  /** The addresses that the cluster was opened with. */
  readonly seeds: ReadonlyArray<Address>
  /** The current addresses of the servers, from the latest answer of any of them. */
  readonly addresses: Array<Address>
  readonly open: (name: string, address: Address) => Effect.Effect<Connection, BackendError, Scope.Scope>
}

export interface Opener {
  /** The connection can be used. */
  readonly onOpen: () => void
  /** The server is not a primary, so the connection is being destroyed. */
  readonly onDetour: () => void
  /** The connection has answered its first command. */
  readonly onAnswer: () => void
}

/** The database that the driver uses, or will select when it connects. */
export const databaseOf = ({ condition, options }: Client): number => condition?.select ?? options.db ?? 0

/** Whether the client does not reveal where it connects to. */
export const isHidden = ({ options: { host, path, sentinels } }: Client): boolean => !(host || path || sentinels)

/** Where a client connects to, as text for people. Never contains a password. */
export const addressOf = (client: Client): string => {
  const { isCluster, options: { host, name, path, port, sentinels } } = client
  if (isCluster) return "the cluster"
  if (sentinels) return `the primary "${name}"`
  if (path) return path
  if (isHidden(client)) return "the address of the service `Redis`"
  return host?.includes(":") ? `[${host}]:${port}` : `${host}:${port}`
}

/** Clients that do not reveal their servers: clusters of the caller, and Effect's service. Each one gets a name. */
const lent = new WeakMap<object, string>()
let lentCount = 0

const lentName = (client: object): string => {
  const name = lent.get(client) ?? `client ${++lentCount}`
  lent.set(client, name)
  return name
}

/**
 * Identifies the place of the leases. It is the same for all clients of one database with the same prefix. Two layers
 * with the same key use the same lock only if their realms are equal.
 */
export const realm = ({ client, cluster }: Connection, prefix: string): string => {
  const { keyPrefix, sentinels } = client.options
  const place = client.isCluster || isHidden(client)
    ? lentName(client)
    : cluster?.seeds ?? addressOf(client)
  return JSON.stringify([place, sentinels, databaseOf(client), keyPrefix, prefix])
}

/** The events of a client, and what each one passes. */
interface Events {
  readonly connect: () => void
  readonly ready: () => void
  readonly close: () => void
  readonly end: () => void
  readonly error: (error: Error) => void
  readonly select: (database: number) => void
  readonly message: (channel: string, payload: string) => void
  /** The client of a cluster has learned again which server has each slot. */
  readonly refresh: () => void
  /** The client of a cluster has removed its connection to this server. */
  readonly "-node": (node: Client) => void
}

/** Passes an event on to all layers that share the client. */
interface Relay {
  readonly handlers: Set<Handler>
  readonly listener: Handler
}

const relays = new WeakMap<Client, Map<string, Relay>>()

const relaysOf = (client: Client): Map<string, Relay> => {
  const found = relays.get(client) ?? new Map<string, Relay>()
  relays.set(client, found)
  return found
}

const addListener = (client: Client, event: string, handler: Handler): void => {
  const found = relaysOf(client).get(event)
  if (found !== undefined) return void found.handlers.add(handler)
  const handlers = new Set([handler])
  // The client of a caller emits its events in the async context in which it was created.
  const listener: Handler = (...args) => detached(() => [...handlers].forEach((handler) => handler(...args)))
  relaysOf(client).set(event, { handlers, listener })
  client.on(event, listener)
}

const removeListener = (client: Client, event: string, handler: Handler): void => {
  const found = relaysOf(client).get(event)
  if (found === undefined) return
  found.handlers.delete(handler)
  if (found.handlers.size > 0) return
  relaysOf(client).delete(event)
  client.off(event, found.listener)
}

/**
 * Listens until the scope closes. Adds only one listener for each event to a client, even if many layers share the
 * client. Node warns of a leak from the eleventh listener on, and only the caller may change that limit on its client.
 */
export const listen = (client: Client, events: Partial<Events>): Effect.Effect<void, never, Scope.Scope> => {
  // SAFETY: the driver emits each event with the arguments that `Events` declares.
  const handlers = Object.entries(events) as ReadonlyArray<[string, Handler]>
  const each = (change: typeof addListener) =>
    Effect.sync(() => handlers.forEach(([event, handler]) => change(client, event, handler)))
  return Effect.acquireRelease(each(addListener), () => each(removeListener))
}

/** How many keys the server checks in one step. A step of this size does not block it for long. */
const scannedAtOnce = 200

/**
 * Scans some of the keys of one server. Returns the next cursor, and the hashes whose keys begin with `prefix`. The
 * driver adds its `keyPrefix` to keys, but not to a pattern, and does not remove it from the keys in a reply.
 */
export const scan = async (
  client: Client,
  { before, cursor, prefix }: { readonly cursor: string; readonly prefix: string; readonly before: string }
): Promise<unknown> => {
  const pattern = `${(before + prefix).replace(/[\\*?[\]]/g, "\\$&")}*`
  const reply = await client.call("scan", cursor, "MATCH", pattern, "COUNT", scannedAtOnce, "TYPE", "hash")
  const [next, keys] = Array.isArray(reply) ? reply : []
  return Array.isArray(keys) ? [next, keys.map((key) => String(key).slice(before.length))] : reply
}

// ------------------------------------------------------------------------------------------------------------ adapters

/** Stands for a socket that the client does not reveal. */
export interface AdaptedSocket extends Socket {
  bytesRead: number
}

/** The common part of the adapters for clients other than ioredis. */
export abstract class Adapter implements Client {
  readonly isCluster = false
  readonly forgets = true
  readonly writesLate = true
  readonly hidesBytes = true
  abstract readonly status: string
  abstract readonly stream: AdaptedSocket
  abstract readonly options: Place
  private readonly handlers = new Map<string, Set<Handler>>()

  abstract connect(): Promise<unknown>
  abstract subscribe(channel: string): Promise<unknown>
  abstract unsubscribe(channel: string): Promise<unknown>
  /** Opens a new connection, because the library has destroyed the old one. */
  protected abstract replace(why: Error | undefined): void
  protected abstract send(command: string, args: ReadonlyArray<string>): Promise<unknown>

  protected newSocket(): AdaptedSocket {
    return { bytesRead: 0, destroy: (why) => queueMicrotask(() => this.replace(why)) }
  }

  /** Called before the first handler is added, and after the last one was removed. */
  protected attach(): void {}
  protected detach(): void {}

  /** Rejects the commands that wait for an answer. */
  private readonly abandoned = new Set<(why: Error) => void>()

  /** A client never settles the commands of a connection that was replaced. `abandon` does. */
  protected untilAbandoned<A>(answer: Promise<A>): Promise<A> {
    const { stream } = this
    return new Promise((resolve, reject) => {
      this.abandoned.add(reject)
      answer.then(resolve, reject).finally(() => {
        this.abandoned.delete(reject)
        stream.bytesRead++
      })
    })
  }

  /** Call it after `close` was emitted, so that the library sends the commands again. */
  protected abandon(why: Error | undefined): void {
    for (const reject of [...this.abandoned]) reject(why ?? new Error("the connection was replaced"))
    this.abandoned.clear()
  }

  protected emit(event: string, ...args: ReadonlyArray<unknown>): void {
    for (const handler of [...this.handlers.get(event) ?? []]) handler(...args)
  }

  protected hasHandlers(): boolean {
    return this.handlers.size > 0
  }

  on(event: string, handler: Handler): void {
    if (!this.hasHandlers()) this.attach()
    this.handlers.set(event, (this.handlers.get(event) ?? new Set()).add(handler))
  }

  off(event: string, handler: Handler): void {
    const handlers = this.handlers.get(event)
    if (handlers?.delete(handler) !== true || handlers.size > 0) return
    this.handlers.delete(event)
    if (!this.hasHandlers()) this.detach()
  }

  private script(name: string, script: string, count: number, rest: ReadonlyArray<string | number>): Promise<unknown> {
    const before = this.options.keyPrefix ?? ""
    const args = [script, String(count)]
    for (let i = 0; i < rest.length; i++) args.push(i < count ? before + rest[i] : String(rest[i]))
    return this.send(name, args)
  }

  evalsha(sha: string, keysCount: number, ...rest: ReadonlyArray<string | number>): Promise<unknown> {
    return this.script("EVALSHA", sha, keysCount, rest)
  }

  eval(lua: string, keysCount: number, ...rest: ReadonlyArray<string | number>): Promise<unknown> {
    return this.script("EVAL", lua, keysCount, rest)
  }

  call(command: string, ...args: ReadonlyArray<string | number>): Promise<unknown> {
    return this.send(command.toUpperCase(), args.map(String))
  }

  info(): Promise<unknown> {
    return this.send("INFO", [])
  }

  time(): Promise<unknown> {
    return this.send("TIME", [])
  }

  ping(): Promise<unknown> {
    return this.send("PING", [])
  }

  /** These clients select their database before they are ready, and connect again if the server refuses it. */
  select(): Promise<unknown> {
    return Promise.resolve("OK")
  }
}
