/** Uses a caller's ioredis client, and a duplicate of it once its connection is of no use (R53, verified replacements). */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { logWarning } from "../../diagnostics/log.js"
import { stacklessError } from "../../port/errors.js"
import { currentFiber, startAfter } from "../../runtime/fibers.js"
import { silentMillis } from "../../timing/limits.js"
import * as Distrust from "../connection/distrust.js"
import type { Client, ClusterClient, Connection } from "../driver/clients.js"
import * as Driver from "../driver/driver.js"
import { addListeners } from "../driver/events.js"
import { destroy, orderLookups } from "../driver/sockets.js"
import * as Ioredis from "../ownClients/ioredis.js"
import { resendOnce } from "../ownClients/resending.js"
import type { FailoverDetector } from "../sentinel/failoverDetector.js"
import { detectFailovers } from "../sentinel/failoverDetector.js"
import type { Opinion } from "../sentinel/sentinelMachine.js"
import { adapters } from "./adapter.js"
import { RecordedDatabaseCheck } from "./databaseCheck.js"
import type { Duplicate } from "./duplicating.js"
import { DuplicatingAdapter } from "./duplicating.js"
import { ReplacementPolicy } from "./replacementPolicy.js"

/** For `RedisLayer`. */
export const fromClient = (client: Client | ClusterClient): Effect.Effect<Connection> => {
  // SAFETY: the library uses only the members that both types have, and `clusterOf` for the others.
  const [single, cluster] = [client as Client, client as ClusterClient]
  if (!client.isCluster) return Effect.succeed(lend(single, "commands"))
  const connection = { client: single, owned: false, openAnother: () => Ioredis.openClusterSubscriber(cluster) }
  return Effect.as(cluster.options.redisOptions?.socketTimeout ? Effect.void : logWarning(noSocketTimeout), connection)
}

const noSocketTimeout = "Your cluster client has no `socketTimeout`, and the library cannot replace its connections. " +
  "Calls do not recover from one that falls silent. Connect with `url`, or set `redisOptions.socketTimeout`, " +
  "after which ioredis can run your own writes twice"

export const lend = (client: Client, name: "commands" | "messages"): Connection => {
  const connection: Connection = {
    client,
    owned: false,
    openAnother: (purpose) => Ioredis.openAnother(client, purpose, discoveryOf(client))
  }
  // Programs can read the client of a layer, so it stays the caller's.
  adapters.set(connection, adapt(connection, name))
  return connection
}

const discoveryOf = (client: Client): Ioredis.Discovery => {
  const { role = "master", sentinels } = client.options
  const usesSentinels = Boolean(sentinels)
  return { usesSentinels, detectsFailovers: usesSentinels && role === "master", lentOptions: () => client.options }
}

const adapt = (connection: Connection, name: string): Effect.Effect<Driver.Connection, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { client } = connection
    const adapter = yield* Effect.acquireRelease(
      Effect.map(currentFiber, (fiber) => new LentIoredis(client, fiber)),
      (adapter) => Effect.sync(() => adapter.end())
    )
    const { discovery } = adapter
    if (discovery.detectsFailovers) {
      adapter.detector = yield* detectFailovers({
        name,
        client: adapter,
        configured: client.options.sentinels,
        // The detector only reads and copies its options, so this duplicate opens no socket that would need closing.
        template: () => adapter.newDuplicate().client,
        socket: () => adapter.socket,
        leave: () => adapter.leaveFormerPrimary()
      })
    }
    return {
      ...connection,
      client: adapter,
      reach: Ioredis.reach(client, discovery),
      isDeposed: adapter.detector?.isDeposed,
      resending: adapter.resending
    }
  })

class LentIoredis extends DuplicatingAdapter<Client> {
  override readonly rejectsPendingOnDisconnect = false
  override readonly writesLate = false
  override readonly countsWholeReplies = false
  detector: FailoverDetector | undefined
  readonly discovery: Ioredis.Discovery = { ...discoveryOf(this.original), sentinels: () => this.detector?.sentinels() }
  /** The database of the caller's client by its own record, when the layer was built. */
  private readonly recorded = Driver.databaseOf(this.original)
  private readonly databases: RecordedDatabaseCheck = new RecordedDatabaseCheck(
    this,
    (database) => this.select(database),
    this.recorded
  )
  readonly policy: ReplacementPolicy = new ReplacementPolicy(this, this.databases, () => this.askOriginal())
  /** The socket that was seen last, and what stands for it. */
  private seen: { readonly socket: Client["stream"]; readonly stream: Driver.Stream } | undefined
  /** The inbox, if the caller's client has subscribed to it. */
  private channel: string | undefined
  /** Of the latest duplicate. The caller's client is never reconfigured. */
  private ofDuplicate: Driver.Resending | undefined
  readonly resending: Driver.Resending = {
    onOpen: () => this.ofDuplicate?.onOpen(),
    hasGivenUp: () => this.duplicate !== undefined && this.ofDuplicate?.hasGivenUp() === true
  }

  get options(): Driver.Endpoint {
    return this.original.options
  }

  /** The gate looks here for a switch by other code, and no other code has a duplicate. */
  get condition(): { readonly select: number } | null {
    return this.duplicate === undefined ? this.original.condition : { select: this.recorded }
  }

  get status(): string {
    return this.isPaused ? "reconnecting" : this.current.status
  }

  get socket(): Client["stream"] | undefined {
    return this.isPaused ? undefined : this.current.stream
  }

  get stream(): Driver.Stream {
    const socket = this.current.stream
    if (this.seen !== undefined && this.seen.socket === socket) return this.seen.stream
    const stream = {
      get bytesRead() {
        return socket?.bytesRead ?? 0
      },
      destroy: this.newStream().destroy
    }
    this.seen = { socket, stream }
    return stream
  }

  newDuplicate(): Duplicate<Client> {
    const { database = this.recorded } = this.databases
    const client = Ioredis.replacementOf(this.original, database, this.discovery, this.random)
    orderLookups(client, () => this.detector?.nextLookup())
    return { client, destroy: () => destroy(client) }
  }

  leaveFormerPrimary(): void {
    const why = Distrust.deposed()
    this.policy.onNoPrimary(why.message)
    this.policy.apply({ _tag: "Deposed" })
    // The caller's client may take long to connect again, but a duplicate does not.
    if (this.duplicate === undefined) this.replace(why)
    else this.socket?.destroy()
  }

  protected listenTo(client: Client): () => void {
    if (client !== this.original) this.ofDuplicate = resendOnce(client)
    const pass = (event: string) => (...args: ReadonlyArray<unknown>) => this.emit(event, ...args)
    const events = ["connect", "ready", "end", "select", "message"].map((event) => [event, pass(event)])
    const unlisten = addListeners(client, {
      ...Object.fromEntries(events),
      error: (error) => this.onError(error),
      close: () => this.onClose()
    })
    const unwatch = client === this.original && client.options.sentinels ? this.watchLookups() : undefined
    return () => {
      unlisten()
      unwatch?.()
    }
  }

  /** By default, ioredis waits for a silent sentinel forever. There is no socket yet that the link could find dead. */
  private watchLookups(): () => void {
    const { original } = this
    const giveUp = Effect.sync(() => {
      if (original.status !== "connecting") return
      const why = stacklessError("it did not find the primary in time")
      this.policy.onNoPrimary(why.message)
      this.replace(why)
    })
    let cancel: (() => void) | undefined
    const connecting = () => {
      cancel?.()
      // Two timers, so that a blocked event loop can use up only one.
      cancel = startAfter(this.start, silentMillis, Effect.delay(giveUp, silentMillis))
    }
    const unlisten = addListeners(original, { connecting })
    if (original.status === "connecting") connecting()
    return () => {
      unlisten()
      cancel?.()
    }
  }

  /** No `close` follows if the client reaches none of its sentinels. */
  private onError(error: Error): void {
    this.policy.apply({ _tag: "Failed" })
    this.emit("error", error)
  }

  private onClose(): void {
    this.policy.onClosed()
    this.emit("close")
  }

  protected watchOriginal(ready: () => void): () => void {
    return addListeners(this.original, { ready })
  }

  protected override opinionOfOriginal(): Promise<Opinion> {
    return this.detector?.opinionOf(this.original.stream) ?? super.opinionOfOriginal()
  }

  protected infoOfOriginal(): Promise<unknown> | undefined {
    return this.original.status === "ready" ? this.original.info() : undefined
  }

  protected catchUp(): void {
    const { status } = this.original
    this.seen = undefined
    if (status !== "ready") this.onClose()
    this.emit(status)
  }

  protected override replace(why: Error | undefined): void {
    // The caller's client may recover, and would then stay subscribed.
    if (this.channel !== undefined) this.original.unsubscribe(this.channel).catch(() => {})
    this.channel = undefined
    super.replace(why)
  }

  connect(): Promise<unknown> {
    // The event `error` reports why this failed.
    return this.current.connect().catch(() => {})
  }

  subscribe(channel: string): Promise<unknown> {
    if (this.duplicate === undefined) this.channel = channel
    return this.untilAbandoned(this.current.subscribe(channel))
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.untilAbandoned(this.current.unsubscribe(channel))
  }

  protected send(command: string, args: ReadonlyArray<string>): Promise<unknown> {
    return this.untilAbandoned(this.current.call(command.toLowerCase(), ...args))
  }

  // The methods of ioredis add the `keyPrefix`, and know which commands must stay out of an automatic pipeline.

  override evalsha(sha: string, keysCount: number, ...rest: ReadonlyArray<string | number>): Promise<unknown> {
    return this.untilAbandoned(this.current.evalsha(sha, keysCount, ...rest))
  }

  override eval(lua: string, keysCount: number, ...rest: ReadonlyArray<string | number>): Promise<unknown> {
    return this.untilAbandoned(this.current.eval(lua, keysCount, ...rest))
  }

  override info(): Promise<unknown> {
    return this.untilAbandoned(this.current.info())
  }

  override time(): Promise<unknown> {
    return this.untilAbandoned(this.current.time())
  }

  override ping(): Promise<unknown> {
    return this.untilAbandoned(this.current.ping())
  }

  override select(database: number): Promise<unknown> {
    return this.untilAbandoned(this.current.select(database))
  }
}
