/**
 * The primaries of a cluster. `Route` sends each command to the one that has its slot. The library connects to each
 * primary itself, or uses the client of the caller.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import { BackendError } from "../../../DlockError.js"
import { monotonic } from "../../engine/clock.js"
import { askClusterMillis, askClusterMillisMax } from "../../engine/limits.js"
import { makeFork } from "../../helpers.js"
import type { Stores } from "../../port/stores.js"
import * as Failures from "../connection/failure.js"
import type { Link } from "../connection/link.js"
import type { Address, Client, ClusterAccess, ClusterClient, Connection } from "../driver/driver.js"
import * as Driver from "../driver/driver.js"
import type { Unanswered, Way } from "../redisStore.js"
import { makeUnanswered } from "../redisStore.js"
import type { Runner, ServerClock } from "../script.js"
import * as Runners from "../script.js"
import type { NatMap, Topology } from "./slots.js"
import { readTopology, slotsCount, tagOf } from "./slots.js"

interface Options {
  /** Sends commands to any server of the cluster. */
  readonly link: Link
  readonly commandTimeout: Duration.Duration
  /** Runs when a server has left the cluster, or cannot be reached any more. */
  readonly onGone: (address: Address) => void
  /** Runs when slots have moved to another server. */
  readonly onMoved: () => void
}

/**
 * Sends each command to the store of the server that has its slot.
 *
 * If a server refuses a command because it does not have the slot at present, the command goes to the server that has
 * it next, until `commandTimeout` has passed. A slot with another owner counts as a change of the server (R41).
 */
export abstract class Route {
  protected owners: Topology["owners"] = []
  protected isClosed = false

  constructor(
    readonly commandTimeout: Duration.Duration,
    readonly now: () => number,
    /** Runs when slots have moved to another server. */
    readonly onMoved: () => void
  ) {}

  /** The store of the server that has the slot, as far as this is known. */
  abstract storeOf(slot: number): Stores | undefined

  /** The stores of all servers that have slots, by the name of the server. */
  stores(): ReadonlyMap<string, Stores> {
    const stores = new Map<string, Stores>()
    this.owners.forEach((owner, slot) => {
      const store = owner === undefined || stores.has(owner) ? undefined : this.storeOf(slot)
      if (owner !== undefined && store !== undefined) stores.set(owner, store)
    })
    return stores
  }

  /** A hash tag for the first slot of a server, if it has any. */
  protected tagIn(server: string): string | undefined {
    const slot = this.owners.indexOf(server)
    return slot < 0 ? undefined : tagOf(slot)
  }

  /** Why no server is known to have a slot. May wait until `until` to find out. */
  protected whyUnknown(_until: number): Effect.Effect<BackendError> {
    return Effect.succeed(new BackendError({ operation: "cluster", ...Failures.unserved }))
  }

  /** Runs when the known slots may be wrong. */
  protected doubt(): void {}

  protected learn(owners: Topology["owners"]): void {
    const hasMoved = this.owners.length > 0 && owners.some((owner, slot) => owner !== this.owners[slot])
    this.owners = owners
    if (hasMoved) this.onMoved()
  }

  /**
   * Runs a command on the server that has the slot. `isFirst` is false when the command is repeated. It is repeated
   * only while `isWanted` returns true (R47).
   */
  run<A>(
    slot: number,
    command: (store: Stores, isFirst: boolean) => Effect.Effect<A, BackendError>,
    isWanted: () => boolean = () => true
  ): Effect.Effect<A, BackendError> {
    return Effect.suspend(() => {
      const until = this.now() + Duration.toMillis(this.commandTimeout)
      let mayHaveRun = false
      const fail = (error: BackendError): Effect.Effect<never, BackendError> => {
        const { cause, operation, outcome, reason } = error
        const isTrue = !mayHaveRun || outcome === "Unknown"
        return Effect.fail(isTrue ? error : new BackendError({ operation, reason, outcome: "Unknown", cause }))
      }
      const again = (error: BackendError): Effect.Effect<A, BackendError> => {
        mayHaveRun ||= error.outcome === "Unknown"
        if (!Failures.isElsewhere(error)) return fail(error)
        if (this.isClosed || this.now() >= until || !isWanted()) return fail(Failures.neverThere(error))
        this.doubt()
        return Effect.delay(Effect.suspend(() => attempt(error)), askClusterMillis)
      }
      const attempt = (before?: BackendError): Effect.Effect<A, BackendError> => {
        const store = this.storeOf(slot)
        if (store === undefined) return Effect.flatMap(this.whyUnknown(until), again)
        const carriedOut = Effect.catch(command(store, before === undefined), again)
        return before === undefined ? carriedOut : Effect.timeoutOrElse(carriedOut, {
          duration: Math.max(0, until - this.now()),
          orElse: () => {
            mayHaveRun = true
            return fail(before)
          }
        })
      }
      return attempt()
    })
  }
}

// ----------------------------------------------------------------------------------------------------- own connections

interface OwnNode {
  readonly connection: Connection
  readonly store: Stores
  readonly close: Effect.Effect<void>
}

interface OwnOptions extends Options {
  /** `tag` returns a hash tag for one of the server's slots, if it has any. */
  readonly storeOn: (
    connection: Connection,
    tag: () => string | undefined
  ) => Effect.Effect<Stores, never, Scope.Scope>
}

/**
 * Opens a connection to each primary. Each primary has a store like that of a single server, with its own clock, epochs
 * and tombstones.
 */
export const openNodes = (
  cluster: ClusterAccess,
  client: Client,
  options: OwnOptions
): Effect.Effect<Route, never, Scope.Scope> =>
  Effect.gen(function*() {
    const clock = yield* Effect.clockWith(Effect.succeed)
    const fork = yield* makeFork
    const nodes = new OwnNodes(cluster, client, options, () => monotonic(clock), fork)
    yield* Effect.addFinalizer(() => nodes.close)
    nodes.doubt()
    return nodes
  })

class OwnNodes extends Route {
  private readonly nodes = new Map<string, OwnNode>()
  /** Opens when the cluster has reported its slots, or has refused to. */
  private readonly known = Latch.makeUnsafe(false)
  private isAsking = false
  /** Why the cluster has not reported its slots. */
  private failure: BackendError | undefined

  constructor(
    readonly cluster: ClusterAccess,
    readonly client: Client,
    readonly options: OwnOptions,
    now: () => number,
    readonly fork: (effect: Effect.Effect<void>) => void
  ) {
    super(options.commandTimeout, now, options.onMoved)
  }

  storeOf(slot: number): Stores | undefined {
    const owner = this.owners[slot]
    return owner === undefined ? undefined : this.nodes.get(owner)?.store
  }

  /** Waits for the first answer of the cluster. */
  protected override whyUnknown(until: number): Effect.Effect<BackendError> {
    return Effect.map(
      Effect.timeoutOption(this.known.await, Math.max(0, until - this.now())),
      () => this.failure ?? new BackendError({ operation: "cluster", ...Failures.unserved })
    )
  }

  /** Queries the slots of the cluster until every server that has slots is connected. */
  override doubt(): void {
    if (this.isAsking || this.isClosed) return
    this.isAsking = true
    let pause = askClusterMillis
    const ask = Effect.suspend(() => {
      pause = Math.min(2 * pause, askClusterMillisMax)
      return Effect.andThen(this.ask, Effect.sleep(pause))
    })
    const isSettled = () =>
      this.nodes.size > 0 && [...this.nodes.values()].every(({ connection: { client } }) => client.status === "ready")
    const done = Effect.sync(() => {
      this.isAsking = false
    })
    this.fork(Effect.ensuring(Effect.asVoid(Effect.repeat(ask, { until: isSettled })), done))
  }

  private readonly ask = Effect.suspend(() => {
    return Effect.matchEffect(this.options.link.run("cluster", (client) => client.call("cluster", "SLOTS")), {
      onFailure: (error) =>
        Effect.sync(() => {
          this.failure = error
          if (error.reason === "Refused") Latch.openUnsafe(this.known)
        }),
      onSuccess: (reply) => {
        const { host = "127.0.0.1", natMap }: Driver.Place & { readonly natMap?: NatMap } = this.client.options
        const topology = readTopology(reply, host, natMap)
        return topology === undefined ? Effect.void : this.follow(topology)
      }
    })
  })

  private follow({ addresses, owners }: Topology): Effect.Effect<void> {
    const primaries = new Set(owners)
    const isNew = ([name]: readonly [string, Address]): boolean => primaries.has(name) && !this.nodes.has(name)
    const isGone = ({ host, port }: Address): boolean => !addresses.has(`${host}:${port}`)
    this.cluster.addresses.splice(0, Infinity, ...addresses.values()).filter(isGone).forEach(this.options.onGone)
    const open = Effect.forEach([...addresses].filter(isNew), ([name, address]) => this.open(name, address))
    return Effect.flatMap(open, () => {
      this.learn(owners)
      this.failure = undefined
      Latch.openUnsafe(this.known)
      // Closing a server without slots makes its waiting commands go to the server that has their slots now.
      const gone = [...this.nodes].filter(([name]) => !primaries.has(name))
      for (const [name] of gone) this.nodes.delete(name)
      return Effect.forEach(gone, ([, node]) => node.close, { discard: true })
    })
  }

  private open(name: string, address: Address): Effect.Effect<void> {
    return Effect.flatMap(Scope.make(), (scope) => {
      const connect = Effect.flatMap(Effect.orDie(this.cluster.open(name, address)), (connection) => {
        connection.client.on("close", () => this.doubt())
        // A server that gets slots again has another connection and store.
        const tag = () => this.nodes.get(name)?.connection === connection ? this.tagIn(name) : undefined
        return Effect.map(this.options.storeOn(connection, tag), (store) => {
          this.nodes.set(name, { connection, store, close: Scope.close(scope, Exit.void) })
        })
      })
      return Scope.provide(connect, scope)
    })
  }

  get close(): Effect.Effect<void> {
    return Effect.suspend(() => {
      this.isClosed = true
      return Effect.forEach(this.nodes.values(), ({ close }) => close, { discard: true, concurrency: "unbounded" })
    })
  }
}

// ------------------------------------------------------------------------------------------------- the caller's client

interface LentOptions extends Options {
  readonly storeWith: (way: Way) => Stores
}

/**
 * Uses the caller's own client. When a command is refused or lost, that client sends it again by itself, to the server
 * that then has the slot, and does not report that. So the order of sending proves nothing, and the leave of every
 * unanswered acquire writes a tombstone (R15). Each server has its own clock.
 */
export const nodesOfClient = (client: Client, options: LentOptions): Effect.Effect<Route, never, Scope.Scope> =>
  Effect.gen(function*() {
    const clock = yield* Effect.clockWith(Effect.succeed)
    const nodes = new ClientNodes(
      Driver.clusterOf(client),
      options,
      () => monotonic(clock),
      (serverClock) => Runners.make(options.link, serverClock, clock)
    )
    nodes.onRefresh()
    yield* Driver.listen(client, {
      refresh: nodes.onRefresh,
      "-node": (node) => options.onGone(Driver.nodeAddress(node.options))
    })
    yield* Effect.addFinalizer(() => Effect.sync(() => nodes.close()))
    return nodes
  })

interface ClientNode {
  readonly runner: Runner
  readonly store: Stores
}

/**
 * Counts the changes of the client's connections, to any server. It compares their streams, because the client has no
 * event for these changes.
 */
const epochOf = (cluster: ClusterClient): () => number => {
  let epoch = 0
  let streams: ReadonlyArray<unknown> = []
  return () => {
    const present = cluster.nodes().map(({ stream }) => stream)
    if (present.length === streams.length && present.every((stream, i) => stream === streams[i])) return epoch
    streams = present
    return ++epoch
  }
}

class ClientNodes extends Route {
  private readonly nodes = new Map<string, ClientNode>()
  private readonly epoch: () => number
  private readonly unanswered: Unanswered

  constructor(
    readonly cluster: ClusterClient,
    readonly options: LentOptions,
    now: () => number,
    readonly runnerWith: (serverClock: ServerClock) => Runner
  ) {
    super(options.commandTimeout, now, options.onMoved)
    this.epoch = epochOf(cluster)
    // The slowest clock is the last one to reach the time limit of an acquire.
    const serverMillis = () => {
      const shown = [...this.nodes.values()].flatMap(({ runner }) => runner.synchronized() ? runner.serverMillis() : [])
      return shown.length === 0 ? 0 : Math.min(...shown)
    }
    this.unanswered = makeUnanswered(this.epoch, serverMillis, Duration.toMillis(options.commandTimeout), false)
  }

  /** Always returns a store. Until the client knows the servers, it finds the right one by itself. */
  storeOf(slot: number): Stores {
    return this.storeAt(this.cluster.slots[slot]?.[0] ?? "")
  }

  private storeAt(name: string): Stores {
    const node = this.nodes.get(name) ?? this.open(name)
    this.nodes.set(name, node)
    return node.store
  }

  private open(name: string): ClientNode {
    const serverClock = Runners.makeServerClock()
    const runner = this.runnerWith(serverClock)
    const way: Way = {
      epoch: this.epoch,
      unanswered: this.unanswered,
      tag: () => this.tagIn(name),
      runner: {
        ...runner,
        scan: Runners.scanOn(this.options.link, (client) => this.serverOf(name) ?? client),
        // `TIME` has no key, so the client cannot send it to this server. Instead, the first command is refused because
        // it is late, and its answer contains the time (R3).
        synchronize: () => Effect.void,
        serverMillis: () => serverClock.synchronized() ? runner.serverMillis() : 0
      }
    }
    return { runner: way.runner, store: this.options.storeWith(way) }
  }

  private serverOf(name: string): Client | undefined {
    return this.cluster.nodes("master").find(({ options: { host, port } }) => `${host}:${port}` === name)
  }

  readonly onRefresh = (): void => {
    const { slots } = this.cluster
    if (slots.length === 0) return
    const owners = Array.from({ length: slotsCount }, (_, slot) => slots[slot]?.[0])
    const primaries = new Set(owners)
    for (const name of this.nodes.keys()) if (!primaries.has(name)) this.nodes.delete(name)
    this.learn(owners)
    // R42: the grace of a server begins when it has a store, which must be before its first lock.
    for (const name of primaries) if (name !== undefined) this.storeAt(name)
  }

  close(): void {
    this.isClosed = true
  }
}
