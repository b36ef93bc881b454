/**
 * Makes an ioredis client reconnect when a sentinel announces a new primary. After a planned failover the old primary
 * accepts writes for several more seconds, so nothing else would make the client leave it.
 *
 * This replaces the option `failoverDetector`, whose clients are hidden. In ioredis 5 they have no listener for errors,
 * and subscribe again without a `catch`, so a silent sentinel ends the process.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Failures from "../connection/failure.js"
import type { Client, ClientOptions } from "./clients.js"
import type { Address } from "./driver.js"
import { translate } from "./natMap.js"

/** Follows the sentinels of the client, from its first connection until the scope closes. */
export const detectFailovers = (client: Client): Effect.Effect<void, never, Scope.Scope> =>
  Effect.asVoid(Effect.acquireRelease(
    Effect.sync(() => new FailoverDetector(client)),
    (detector) => Effect.sync(() => detector.close())
  ))

/** Every sentinel speaks this protocol, and its replies are flat lists. ioredis 5 knows no other. */
const resp2 = { protocol: 2 } as const

type SentinelAddress = NonNullable<ClientOptions["sentinels"]>[number]

class FailoverDetector {
  /** The subscribers, by the address of their sentinel. */
  private readonly sentinels = new Map<string, Client>()
  /** The primary that was announced while the client was looking one up, because that answer may be older. */
  private announced: Address | undefined
  private isClosed = false

  constructor(private readonly client: Client) {
    client.on("connect", () => this.onConnect())
  }

  close(): void {
    this.isClosed = true
    for (const name of this.sentinels.keys()) this.drop(name)
  }

  private onConnect(): void {
    const { announced, client } = this
    this.announced = undefined
    if (announced !== undefined) this.follow(announced)
    for (const address of client.options.sentinels ?? []) this.watch(address)
  }

  /** Closes the connection unless it leads to this primary. The client then asks the sentinels again. */
  private follow(primary: Address): void {
    const { status, stream } = this.client
    if (stream?.destroyed === false) {
      if (stream.remoteAddress !== primary.host || stream.remotePort !== primary.port) stream.destroy()
    } else if (status === "connecting") this.announced = primary
  }

  private watch(address: SentinelAddress): void {
    const { host = "127.0.0.1", port = 26_379 } = address
    const name = `${host}:${port}`
    if (this.sentinels.get(name)?.status === "end") this.drop(name)
    if (this.isClosed || this.sentinels.has(name) || !this.makeRoom()) return
    const { sentinelReconnectStrategy } = this.client.options
    // ioredis would reset the backoff with each connection, even one whose password is refused.
    let attempts = 0
    const sentinel = this.connect({ ...address, host, port }, () => sentinelReconnectStrategy?.(++attempts))
    this.sentinels.set(name, sentinel)
    // The client reports it if no sentinel answers its lookup.
    sentinel.on("error", () => {})
    sentinel.on("message", (_, message) => this.onSwitch(message))
    sentinel.on("ready", () => {
      const { stream } = sentinel
      // A subscribed connection accepts no other commands, so this one goes first.
      this.discover(sentinel).catch(() => {})
      sentinel.subscribe("+switch-master").then(() => attempts = 0, (error) => {
        if (!Failures.isRefusal(error)) stream.destroy()
      })
    })
  }

  /** Whether another sentinel may be watched. At the limit, one that is down makes way, because it may be gone. */
  private makeRoom(): boolean {
    if (this.sentinels.size < (this.client.options.sentinelMaxConnections ?? Infinity)) return true
    const [down] = [...this.sentinels].find(([, { status }]) => status === "reconnecting" || status === "end") ?? []
    if (down !== undefined) this.drop(down)
    return down !== undefined
  }

  private drop(name: string): void {
    const sentinel = this.sentinels.get(name)
    this.sentinels.delete(name)
    sentinel?.disconnect()
    sentinel?.stream?.destroy()
  }

  /** Uses `duplicate`, because a caller's client may come from a fork of ioredis. */
  private connect(address: SentinelAddress, retryStrategy: ClientOptions["retryStrategy"]): Client {
    const { options } = this.client
    return this.client.duplicate({
      // The other options are meant for Redis, and `undefined` restores the default.
      ...Object.fromEntries(Object.keys(options).map((option) => [option, undefined])),
      ...resp2,
      ...address,
      family: address.family ?? options.family,
      username: options.sentinelUsername,
      password: options.sentinelPassword,
      tls: options.sentinelTLS,
      connectTimeout: options.connectTimeout,
      commandTimeout: options.sentinelCommandTimeout,
      keepAlive: options.keepAlive,
      disconnectTimeout: 1,
      retryStrategy,
      disableClientInfo: true,
      enableReadyCheck: false,
      // Each connection subscribes by itself, and gets no commands of an earlier one.
      autoResubscribe: false,
      maxRetriesPerRequest: 0,
      autoResendUnfulfilledCommands: false
    })
  }

  /** Watches the other sentinels that this one knows, even those that it cannot reach at the moment. */
  private async discover(sentinel: Client): Promise<void> {
    const { name, natMap, updateSentinels } = this.client.options
    if (!updateSentinels) return
    const others = await sentinel.call("sentinel", "sentinels", String(name))
    for (const fields of Array.isArray(others) ? others.filter(Array.isArray) : []) {
      const field = (key: string) => String(fields[fields.findIndex((word, i) => i % 2 === 0 && word === key) + 1])
      this.watch(translate({ host: field("ip"), port: Number(field("port")) }, natMap))
    }
  }

  /** The message has the name of the primary, its old host and port, and its new ones. */
  private onSwitch(message: string): void {
    const { name, natMap } = this.client.options
    const [, primary, host = "", port] = /^(.*) \S+ \d+ (\S+) (\d+)$/.exec(message) ?? []
    if (primary === name) this.follow(translate({ host, port: Number(port) }, natMap))
  }
}
