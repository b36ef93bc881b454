/**
 * Makes an ioredis client reconnect when the sentinels name a new primary. After a planned failover the old primary
 * accepts writes for several more seconds, so nothing else would make the client leave it.
 *
 * This replaces the option `failoverDetector`, whose clients are hidden. In ioredis 5 they have no listener for errors,
 * and subscribe again without a `catch`, so a silent sentinel ends the process.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { logWarning } from "../../diagnostics/log.js"
import { silentMillis } from "../../engine/limits.js"
import { currentFiber, startAfter } from "../../runtime/helpers.js"
import * as Failures from "../connection/failure.js"
import type { Client, ClientOptions } from "./clients.js"
import type * as Driver from "./driver.js"
import { listen } from "./events.js"
import { leadsTo } from "./leadsTo.js"
import * as Machine from "./sentinelMachine.js"
import type { Options as WatchOptions, SentinelAddress } from "./sentinelWatch.js"
import { SentinelWatch } from "./sentinelWatch.js"

export interface Options extends Pick<WatchOptions, "template"> {
  /** What the connection is for. */
  readonly name: string
  readonly client: Driver.Client
  readonly socket: () => Client["stream"] | undefined
  /** Gives up the present connection, if there is one. The next asks the sentinels again. */
  readonly leave: () => void
}

/** Follows the sentinels of the client, from its first connection until the scope closes. */
export const detectFailovers = (options: Options): Effect.Effect<FailoverDetector, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { client } = options
    const detector = yield* Effect.acquireRelease(
      Effect.map(currentFiber, (fiber) => new FailoverDetector(options, Edition.starter(fiber))),
      (detector) => Effect.sync(() => detector.close())
    )
    yield* listen(client, { connect: () => detector.onConnect() })
    if (isConnected(client)) detector.onConnect()
    return detector
  })

const isConnected = ({ status }: Driver.Client): boolean => status === "connect" || status === "ready"

const withDefaults = (address: SentinelAddress) => ({
  ...address,
  host: address.host ?? "127.0.0.1",
  port: address.port ?? 26_379
})

const nameOf = ({ host, port }: Driver.Address): string => `${host}:${port}`

export class FailoverDetector {
  /** By the address of the sentinel. */
  private readonly watches = new Map<string, SentinelWatch>()
  /** What the sentinels call the server of a socket, once that is known. */
  private readonly servers = new WeakMap<Client["stream"], string>()
  private readonly settings: ClientOptions
  private state = Machine.initial
  private hasWarned = false
  private isClosed = false

  constructor(private readonly options: Options, private readonly start: Edition.Start<never>) {
    this.settings = options.template().options
  }

  close(): void {
    this.isClosed = true
    for (const name of this.watches.keys()) this.drop(name)
  }

  onConnect(): void {
    void this.leaveIfDeposed()
    for (const address of this.settings.sentinels ?? []) this.watch(address)
  }

  /** The configured and the discovered sentinels, in the order in which a new client should ask them. */
  sentinels(): Array<SentinelAddress> {
    const all = [...this.settings.sentinels ?? [], ...[...this.watches.values()].map(({ address }) => address)]
    const byName = new Map(all.map((address) => [nameOf(withDefaults(address)), address]))
    return Machine.lookupOrder(this.state, [...byName.keys()]).flatMap((name) => byName.get(name) ?? [])
  }

  /** See `Connection`. A slow name server must not keep every connection from opening, so the wait is limited. */
  readonly isDeposed = (): Promise<boolean> =>
    new Promise((resolve) => {
      const cancel = startAfter(this.start, silentMillis, Effect.sync(() => resolve(false)))
      void this.leaveIfDeposed().then(resolve).finally(cancel)
    })

  async opinionOf(socket: Client["stream"]): Promise<Machine.Opinion> {
    const opinion = await this.judge(socket)
    if (opinion === "Contradicted") this.watches.forEach((watch) => watch.doubt())
    return opinion
  }

  private async judge(socket: Client["stream"]): Promise<Machine.Opinion> {
    const { servers, settings, state } = this
    const known = servers.get(socket)
    // A failover does not wait for a name server. But those who outvote a name may only spell it differently.
    if (known !== undefined && !Machine.isOutvoted(state, known)) return Machine.opinionOf(state, known)
    const candidates = Machine.candidates(state)
    const matches = await Promise.all(candidates.map((server) => leadsTo(socket, server, settings)))
    const server = candidates[matches.indexOf(true)]
    if (server !== undefined) servers.set(socket, server)
    if (server !== undefined || this.state !== state) return this.judge(socket)
    // If the host is unknown, a new connection would fail too.
    return matches.includes(undefined) ? "Undecided" : Machine.opinionOf(state, undefined)
  }

  private async leaveIfDeposed(): Promise<boolean> {
    const { client, leave, socket } = this.options
    const present = socket()
    if (present === undefined || !isConnected(client) || await this.opinionOf(present) !== "Contradicted") return false
    if (!this.isClosed && socket() === present) leave()
    return true
  }

  private readonly apply = (event: Machine.Event): void => {
    if (this.isClosed) return
    const { client, leave } = this.options
    const outdatesLookups = Machine.outdatesLookups(this.state, event)
    this.state = Machine.step(this.state, event)
    if (isConnected(client)) void this.leaveIfDeposed()
    else if (outdatesLookups && client.status !== "end") leave()
  }

  /** All connections of a layer have the same user, so one of them is enough to say this. */
  private readonly onRefusal = (error: unknown): void => {
    if (this.hasWarned || this.options.name !== "commands") return
    this.hasWarned = true
    this.start(logWarning(
      `Cannot subscribe to a sentinel, so the library polls it for failovers: ${Failures.explain(error)}. Grant its ` +
        "user `+subscribe` and `&+switch-master`"
    ))
  }

  private readonly watch = (sentinel: SentinelAddress): void => {
    const address = withDefaults(sentinel)
    const name = nameOf(address)
    if (this.watches.get(name)?.status === "end") this.drop(name)
    if (this.isClosed || this.watches.has(name) || !this.makeRoom()) return
    const { apply: onEvent, onRefusal, options: { template }, start, watch: onSentinel } = this
    this.watches.set(name, new SentinelWatch(address, { name, template, start, onEvent, onSentinel, onRefusal }))
  }

  /** Whether another sentinel may be watched. At the limit, one that is down makes way, because it may be gone. */
  private makeRoom(): boolean {
    if (this.watches.size < (this.settings.sentinelMaxConnections ?? Infinity)) return true
    const [down] = [...this.watches].find(([, { status }]) => status === "reconnecting" || status === "end") ?? []
    if (down !== undefined) this.drop(down)
    return down !== undefined
  }

  private drop(name: string): void {
    this.watches.get(name)?.close()
    this.watches.delete(name)
    this.apply({ _tag: "Gone", sentinel: name })
  }
}
