/**
 * R64 (following the sentinels): learns from one sentinel which server is the primary, and which peers it has.
 *
 * Its announcements only speed that up, because they can be missed or forbidden. It is asked after each subscription,
 * when the detector has doubts, and regularly while it refuses a subscription.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { startAfter } from "../../runtime/fibers.js"
import { isRefusal } from "../connection/classify.js"
import type { Client, ClientOptions } from "../driver/clients.js"
import type { Address } from "../driver/driver.js"
import { translate } from "../driver/natMap.js"
import { beforeConnecting, destroy } from "../driver/sockets.js"
import type { Event } from "./sentinelMachine.js"

export type SentinelAddress = NonNullable<ClientOptions["sentinels"]>[number]

export interface Peer {
  readonly address: Address
  /** A dead sentinel stays listed until `SENTINEL RESET`. */
  readonly isDown: boolean
}

export interface Options {
  /** Identifies the sentinel in events. */
  readonly name: string
  /** A client with the options for sentinels, and with the present credentials. */
  readonly template: () => Client
  readonly start: Edition.Start<never>
  readonly onEvent: (event: Event) => void
  /** Called after the answer that came with this list. */
  readonly onPeers: (peers: ReadonlyArray<Peer>) => void
  readonly onRefusal: (error: unknown) => void
}

/** With a second for the answer, a dead connection still leaves time to find a new primary within two seconds. */
const checkEveryMillis = 500

/**
 * How long the answer of a sentinel counts after its connection has ended. Sentinels exchange their views every two
 * seconds, so this outlasts the old view of one that has restarted.
 */
const goneAfterMillis = 10_000

/** Every sentinel speaks this protocol, and its replies are flat lists. ioredis 5 knows no other. */
const resp2 = { protocol: 2 } as const

const attempt = <A>(run: () => Promise<A>) => Effect.tryPromise({ try: run, catch: (error) => error })

const regularly = (check: Effect.Effect<unknown, unknown>) =>
  Effect.forever(Effect.andThen(check, Effect.sleep(checkEveryMillis)))

export class SentinelWatch {
  private readonly settings: ClientOptions
  private readonly sentinel: Client
  /** The primary that the sentinel has named on the present connection. */
  private primary: string | undefined
  private isDoubted = false
  private isClosed = false
  private cancelGone: (() => void) | undefined
  /** Follows the present connection. */
  private follower: Edition.AnyFiber | undefined
  /** ioredis would reset the backoff with each connection, even one whose password is refused. */
  private attempts = 0

  constructor(readonly address: SentinelAddress, private readonly options: Options) {
    this.settings = options.template().options
    const { sentinelReconnectStrategy: backoff } = this.settings
    // ioredis calls a strategy as a method of its client's options.
    const retryStrategy = () => backoff ? backoff.call(this.sentinel.options, ++this.attempts) : undefined
    this.sentinel = this.connect({ retryStrategy })
    this.sentinel.on("message", (_, message) => this.onSwitch(message))
    this.sentinel.on("ready", () => this.follower = options.start(this.follow()))
    this.sentinel.on("close", () => this.onClose())
  }

  get status(): string {
    return this.sentinel.status
  }

  /** Asks again with the next check. A sentinel announces nothing when it gets another peer or is given a primary. */
  doubt(): void {
    this.isDoubted = true
  }

  close(): void {
    this.isClosed = true
    this.stopFollowing()
    this.cancelGone?.()
    destroy(this.sentinel)
  }

  private onClose(): void {
    if (this.isClosed) return
    const forget = Effect.sync(() => this.forget())
    if (this.primary !== undefined) this.cancelGone = startAfter(this.options.start, goneAfterMillis, forget)
    this.stopFollowing()
    this.options.onEvent({ _tag: "Closed", sentinel: this.options.name })
  }

  private forget(): void {
    this.primary = undefined
    this.options.onEvent({ _tag: "Gone", sentinel: this.options.name })
  }

  private stopFollowing(): void {
    this.primary = undefined
    if (this.follower !== undefined) Edition.interrupt(this.follower)
  }

  private follow(): Effect.Effect<void> {
    const { sentinel, sentinel: { stream } } = this
    // A subscribed connection accepts no other commands, so the questions need another one.
    const askBeside = Effect.acquireUseRelease(
      Effect.sync(() => this.connect({ retryStrategy: () => null, lazyConnect: true })),
      // It connects first, because a slow name server would use up the time for the answer.
      (other) => Effect.andThen(attempt(() => other.connect()), this.ask(other)),
      (other) => Effect.sync(() => destroy(other))
    )
    // Subscribing again shows that the connection is alive, and needs no further permission.
    const subscribe = attempt(() => sentinel.subscribe("+switch-master"))
    this.doubt()
    return regularly(Effect.flatMap(subscribe, () => this.isDoubted ? askBeside : Effect.void)).pipe(
      Effect.catchIf(isRefusal, (error) => {
        this.options.onRefusal(error)
        return regularly(this.ask(sentinel))
      }),
      Effect.catch(() => Effect.sync(() => void stream.destroy()))
    )
  }

  private ask(sentinel: Client): Effect.Effect<void, unknown> {
    return Effect.suspend(() => {
      const discovers = this.isDoubted && this.settings.updateSentinels
      this.isDoubted = false
      return Effect.andThen(this.askForPrimary(sentinel), discovers ? this.askForPeers(sentinel) : Effect.void)
    })
  }

  private askForPrimary(sentinel: Client): Effect.Effect<void, unknown> {
    return Effect.suspend(() => {
      const before = this.primary
      const answer = attempt(() => sentinel.call("sentinel", "get-master-addr-by-name", String(this.settings.name)))
      return Effect.map(answer, (reply) => {
        this.attempts = 0
        // An announcement can overtake the answer.
        if (this.primary !== before) return
        if (!Array.isArray(reply)) return this.forget()
        // Behind a load balancer, another connection can lead to another sentinel.
        const isChange = before !== undefined && sentinel === this.sentinel
        if (reply.join(":") !== before) this.report(isChange ? "Changed" : "Answered", reply.join(":"))
      })
    })
  }

  /** The message has the name of the primary, its old host and port, and its new ones. */
  private onSwitch(message: string): void {
    const [, name, ...address] = /^(.*) \S+ \d+ (\S+) (\d+)$/.exec(message) ?? []
    if (name === this.settings.name) this.report("Changed", address.join(":"))
  }

  private report(_tag: "Answered" | "Changed", server: string): void {
    const { name, onEvent } = this.options
    const { destroyed, remoteAddress, remotePort } = this.sentinel.stream
    if (destroyed) return
    this.primary = server
    this.cancelGone?.()
    onEvent({ _tag, sentinel: name, answer: { voter: `${remoteAddress}:${remotePort}`, server } })
  }

  /** Reports the other sentinels that this one knows, even those that it cannot reach at the moment. */
  private askForPeers(sentinel: Client): Effect.Effect<void> {
    const { name, natMap } = this.settings
    const peerOf = (fields: ReadonlyArray<unknown>): ReadonlyArray<Peer> => {
      const field = (key: string) => String(fields[fields.findIndex((word, i) => i % 2 === 0 && word === key) + 1])
      const address = translate({ host: field("ip"), port: Number(field("port")) }, natMap)
      return address instanceof Error ? [] : [{ address, isDown: /disconnected|s_down/.test(field("flags")) }]
    }
    const peers = attempt(async () => {
      const reply = await sentinel.call("sentinel", "sentinels", String(name))
      return Array.isArray(reply) ? reply.filter(Array.isArray).flatMap(peerOf) : []
    })
    return Effect.ignore(Effect.map(peers, this.options.onPeers))
  }

  /** Uses `duplicate`, because a caller's client may come from a fork of ioredis. */
  private connect(own: Pick<ClientOptions, "retryStrategy" | "lazyConnect">): Client {
    const { address, options: { template }, settings } = this
    const credentials = () => {
      const latest = template()
      const { sentinelPassword, sentinelTLS, sentinelUsername } = latest.options
      // Only the constructor of ioredis resolves a TLS profile. This client never connects.
      const { tls } = latest.duplicate({ tls: sentinelTLS, lazyConnect: true }).options
      return { username: sentinelUsername, password: sentinelPassword, tls }
    }
    const sentinel = template().duplicate({
      // The other options are meant for Redis, and `undefined` restores the default.
      ...Object.fromEntries(Object.keys(settings).map((option) => [option, undefined])),
      ...resp2,
      ...address,
      ...credentials(),
      family: address.family ?? settings.family,
      connectTimeout: settings.connectTimeout,
      commandTimeout: settings.sentinelCommandTimeout,
      keepAlive: settings.keepAlive,
      disconnectTimeout: 1,
      ...own,
      disableClientInfo: true,
      enableReadyCheck: false,
      // Each connection subscribes by itself, and gets no commands of an earlier one.
      autoResubscribe: false,
      maxRetriesPerRequest: 0,
      autoResendUnfulfilledCommands: false
    })
    beforeConnecting(sentinel, credentials)
    // The client reports it if no sentinel answers its lookup.
    return sentinel.on("error", () => {})
  }
}
