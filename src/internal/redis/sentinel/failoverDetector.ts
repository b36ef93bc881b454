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
import { currentFiber, startAfter } from "../../runtime/fibers.js"
import { silentMillis } from "../../timing/limits.js"
import { explain } from "../connection/errorText.js"
import type { Client, ClientOptions } from "../driver/clients.js"
import type * as Driver from "../driver/driver.js"
import { listen } from "../driver/events.js"
import { leadsTo } from "./leadsTo.js"
import * as Machine from "./sentinelMachine.js"
import type { Options as WatchOptions, Peer, SentinelAddress } from "./sentinelWatch.js"
import { SentinelWatch } from "./sentinelWatch.js"

export interface Options extends Pick<WatchOptions, "template"> {
  /** What the connection is for. */
  readonly name: string
  readonly client: Driver.Client
  /** The sentinels that the program has named. The client may also have inherited discovered ones. */
  readonly configured: ClientOptions["sentinels"]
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

const nameOf = (address: SentinelAddress): string => {
  const { host, port } = withDefaults(address)
  return `${host}:${port}`
}

/** How long the others have to list a suspect. One that has restarted learns its peers within two seconds. */
const suspectSecondsMax = 10

export class FailoverDetector {
  /** By the address of the sentinel. */
  private readonly watches = new Map<string, SentinelWatch>()
  /** What the sentinels call the server of a socket, once that is known. */
  private readonly servers = new WeakMap<Client["stream"], string>()
  private readonly settings: ClientOptions
  private readonly configured: ReadonlyArray<SentinelAddress>
  /** For each suspect, the fiber that will drop it. */
  private readonly inquiries = new Map<string, Edition.AnyFiber>()
  private state: Machine.State
  /** The live peers in the latest list. `sentinelMaxConnections` limits the watches, but lookups may need them all. */
  private peers: ReadonlyArray<SentinelAddress> = []
  private lookups = 0
  private hasWarned = false
  private isClosed = false

  constructor(private readonly options: Options, private readonly start: Edition.Start<never>) {
    this.settings = options.template().options
    this.configured = options.configured ?? []
    this.state = { ...Machine.initial, configured: this.configured.map(nameOf) }
  }

  close(): void {
    this.isClosed = true
    for (const name of this.watches.keys()) this.drop(name)
    for (const inquiry of this.inquiries.values()) Edition.interrupt(inquiry)
  }

  onConnect(): void {
    void this.leaveIfDeposed()
    // The next lookup forgets the sentinels that this one has found, so the watches must find them too.
    this.askAgain()
    for (const address of this.seeds()) {
      const name = nameOf(address)
      this.watch(address)
      // An inherited address is no fresh discovery, and may have changed hands.
      if (this.watches.has(name) && !this.state.configured.includes(name)) {
        this.apply({ _tag: "Closed", sentinel: name })
      }
    }
  }

  /** Inherited sentinels serve only to begin with, so that one that was dropped does not return. */
  private seeds(): ReadonlyArray<SentinelAddress> {
    return this.watches.size > 0 ? this.configured : this.settings.sentinels ?? []
  }

  /** The configured and the discovered sentinels, in the order in which a new client should ask them. */
  sentinels(): Array<SentinelAddress> {
    const watched = Array.from(this.watches.values(), ({ address }) => address)
    const all = [...this.seeds(), ...this.peers, ...watched]
    const byName = new Map(all.map((address) => [nameOf(address), address]))
    return Machine.lookupOrder(this.state, [...byName.keys()], this.lookups).flatMap((name) => byName.get(name) ?? [])
  }

  /** The same for the next lookup of an existing client. Until there are watches, that client knows more. */
  nextLookup(): Array<SentinelAddress> | undefined {
    if (this.watches.size === 0) return undefined
    this.lookups++
    return this.sentinels()
  }

  /** See `Connection`. A slow name server must not keep every connection from opening, so the wait is limited. */
  readonly isDeposed = (): Promise<boolean> =>
    new Promise((resolve) => {
      const cancel = startAfter(this.start, silentMillis, Effect.sync(() => resolve(false)))
      void this.leaveIfDeposed().then(resolve).finally(cancel)
    })

  async opinionOf(socket: Client["stream"]): Promise<Machine.Opinion> {
    const opinion = await this.judge(socket)
    if (opinion === "Contradicted") this.askAgain()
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
    if (server !== undefined || this.state.answers !== state.answers) return this.judge(socket)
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
    const { answers } = this.state
    this.state = Machine.step(this.state, event)
    this.updateInquiries()
    if (this.state.answers === answers) return
    if (isConnected(client)) void this.leaveIfDeposed()
    else if (outdatesLookups && client.status !== "end") leave()
  }

  private askAgain(): void {
    for (const watch of this.watches.values()) watch.doubt()
  }

  private updateInquiries(): void {
    const { inquiries, state, watches } = this
    for (const [name, inquiry] of inquiries) {
      if (Machine.isSuspect(state, name)) continue
      inquiries.delete(name)
      Edition.interrupt(inquiry)
      // Its peers were ignored while it was a suspect.
      watches.get(name)?.doubt()
    }
    for (const name of watches.keys()) {
      if (Machine.isSuspect(state, name) && !inquiries.has(name)) inquiries.set(name, this.start(this.inquire(name)))
    }
  }

  /** Asks the others for their peers every second, until the time of the suspect is over. */
  private inquire(name: string): Effect.Effect<void> {
    const round = Effect.andThen(Effect.sync(() => this.askAgain()), Effect.sleep("1 second"))
    return Effect.map(Effect.replicateEffect(round, suspectSecondsMax), () => this.drop(name))
  }

  /** All connections of a layer have the same user, so one of them is enough to say this. */
  private readonly onRefusal = (error: unknown): void => {
    if (this.hasWarned || this.options.name !== "commands") return
    this.hasWarned = true
    this.start(logWarning(
      `Cannot subscribe to a sentinel, so the library polls it for failovers: ${explain(error)}. Grant its ` +
        "user `+subscribe` and `&+switch-master`"
    ))
  }

  private onPeers(by: string, peers: ReadonlyArray<Peer>): void {
    if (!Machine.isLive(this.state, by)) return
    if (peers.length === 0) return this.apply({ _tag: "Blank", sentinel: by })
    for (const { address } of peers) this.apply({ _tag: "Listed", sentinel: nameOf(address), by })
    this.peers = peers.flatMap(({ address, isDown }) => isDown ? [] : address)
    for (const address of this.peers) this.watch(address)
    for (const { address, isDown } of peers) if (isDown && this.hasRoom()) this.watch(address)
  }

  private watch(sentinel: SentinelAddress): void {
    const name = nameOf(sentinel)
    if (this.watches.get(name)?.status === "end") this.drop(name)
    if (this.isClosed || this.watches.has(name) || !this.makeRoom()) return
    const { apply: onEvent, onRefusal, options: { template }, start } = this
    const onPeers = (peers: ReadonlyArray<Peer>) => this.onPeers(name, peers)
    const options = { name, template, start, onEvent, onPeers, onRefusal }
    this.watches.set(name, new SentinelWatch(withDefaults(sentinel), options))
  }

  private hasRoom(): boolean {
    return this.watches.size < (this.settings.sentinelMaxConnections ?? Infinity)
  }

  /** Whether another sentinel may be watched. At the limit, one that is down makes way, because it may be gone. */
  private makeRoom(): boolean {
    if (this.hasRoom()) return true
    const down = Machine.mostDispensable(this.state, [...this.watches.keys()])
    if (down !== undefined) this.drop(down)
    return down !== undefined
  }

  private drop(name: string): void {
    this.watches.get(name)?.close()
    this.watches.delete(name)
    this.apply({ _tag: "Dropped", sentinel: name })
  }
}
