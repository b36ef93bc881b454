/** Routes commands through a caller's ioredis cluster client. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { hasHashTag } from "../../port/key.js"
import type { Stores } from "../../port/stores.js"
import { monotonic } from "../../timing/clock.js"
import type { Client, ClusterClient } from "../driver/driver.js"
import * as Driver from "../driver/driver.js"
import { listen } from "../driver/events.js"
import { slotOf, slotsCount } from "../driver/slots.js"
import type { Unanswered } from "../leases/unanswered.js"
import { makeUnanswered } from "../leases/unanswered.js"
import type { Transport } from "../redisStore.js"
import type { ServerClock } from "../sending/serverClock.js"
import { makeServerClock } from "../sending/serverClock.js"
import type { Options } from "./router.js"
import { Router } from "./router.js"

interface ClientOptions extends Options {
  readonly storeWith: (transport: Transport) => Stores
}

/**
 * Uses the caller's own client. When a command is refused or lost, that client sends it again by itself, to the server
 * that then has the slot, and does not report that. So the order of sending proves nothing, and the leave of every
 * unanswered acquire writes a tombstone (R15, tombstones). Each server has its own clock.
 */
export const nodesOfClient = (client: Client, options: ClientOptions): Effect.Effect<Router, never, Scope.Scope> =>
  Effect.gen(function*() {
    const clock = yield* Effect.clockWith(Effect.succeed)
    const nodes = new ClientNodes(Driver.clusterOf(client), options, () => monotonic(clock))
    nodes.onRefresh()
    yield* listen(client, {
      refresh: nodes.onRefresh,
      "-node": (node) => {
        const address = Driver.nodeAddress(node.options)
        options.graces?.onDisconnect(`${address.host}:${address.port}`)
        options.onGone(address)
      }
    })
    yield* Effect.addFinalizer(() => Effect.sync(() => nodes.close()))
    return nodes
  })

interface ClientNode {
  readonly serverClock: ServerClock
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
    const current = cluster.nodes().map(({ stream }) => stream)
    if (current.length === streams.length && current.every((stream, i) => stream === streams[i])) return epoch
    streams = current
    return ++epoch
  }
}

class ClientNodes extends Router {
  private readonly nodes = new Map<string, ClientNode>()
  private readonly epoch: () => number
  private readonly unanswered: Unanswered

  constructor(
    readonly cluster: ClusterClient,
    readonly options: ClientOptions,
    now: () => number
  ) {
    super(options.commandTimeout, now, options)
    this.epoch = epochOf(cluster)
    // The slowest clock is the last one to reach the time limit of an acquire.
    const serverMillis = () => {
      const times = [...this.nodes.values()]
        .flatMap(({ serverClock }) => serverClock.synchronized() ? serverClock.atMost(now()) : [])
      return times.length === 0 ? 0 : Math.min(...times)
    }
    this.unanswered = makeUnanswered(this.epoch, serverMillis, Duration.toMillis(options.commandTimeout), false)
  }

  /** Always returns a store. Until the client knows the servers, it finds the right one by itself. */
  storeOf(slot: number): Stores {
    return this.storeAt(this.cluster.slots[slot]?.[0] ?? "")
  }

  private storeAt(name: string): Stores {
    return this.nodes.getOrInsertComputed(name, () => this.open(name)).store
  }

  private open(name: string): ClientNode {
    const serverClock = makeServerClock()
    const { keyPrefix = "" } = this.cluster.options
    const hasSlotOf = (key: string) => this.cluster.slots[slotOf(keyPrefix + key)]?.[0] === name
    // A hash tag in the `keyPrefix` puts all keys on one server.
    const hashTag = (skipped?: number) =>
      hasHashTag(keyPrefix) && !hasSlotOf("") ? undefined : this.hashTagIn(name, skipped)
    const store = this.options.storeWith({
      link: this.options.link,
      serverClock,
      now: this.now,
      epoch: this.epoch,
      unanswered: this.unanswered,
      node: { name, hashTag, refreshTopology: () => this.cluster.refreshSlotsCache() },
      clusterClient: { clientOfServer: () => this.serverOf(name), hasSlotOf }
    })
    return { serverClock, store }
  }

  /** The client forgets a server whose connection has closed. It is then told to look again, for the next attempt. */
  private serverOf(name: string): Client | undefined {
    const { cluster } = this
    const server = cluster.nodes("master").find(({ options: { host, port } }) => `${host}:${port}` === name)
    if (server === undefined && cluster.status === "ready") cluster.refreshSlotsCache()
    return server
  }

  readonly onRefresh = (): void => {
    const { slots } = this.cluster
    if (slots.length === 0) return
    const owners = Array.from({ length: slotsCount }, (_, slot) => slots[slot]?.[0])
    const primaries = new Set(owners)
    for (const name of this.nodes.keys()) if (!primaries.has(name)) this.nodes.delete(name)
    // R42 (restart grace): the grace of a server begins when it has a store, which must be before its first lock.
    for (const name of primaries) if (name !== undefined) this.storeAt(name)
    this.setOwners(owners)
  }

  close(): void {
    this.isClosed = true
  }
}
