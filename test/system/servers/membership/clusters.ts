/**
 * Small clusters that a test reshapes by hand. No node fails over by itself, so a stall or a death changes no map.
 *
 * The hash tags `b`, `c` and `a` belong to the first, second and third of three primaries.
 */
import * as Effect from "effect/Effect"
import type { Redis as Client } from "ioredis"
import { patience, redisWith } from "../../../support/faults.js"
import type { RedisServer, RedisServerOptions } from "../../../support/redisServer.js"
import { freePort } from "../../../support/redisServer.js"
import { waitFor } from "../../../support/until.js"
import { ask, untilFollowing } from "../topologies.js"

export interface Node extends RedisServer {
  readonly id: string
  readonly busPort: number
}

type Range = readonly [from: number, to: number, ...servers: Array<readonly [host: string, port: number, id: string]>]

// SAFETY: this is the documented shape of the reply.
const mapAt = async (client: Client) => await client.call("CLUSTER", "SLOTS") as ReadonlyArray<Range>

export const send = (server: RedisServer, command: string, ...words: ReadonlyArray<string | number>) =>
  ask(server, (client) => client.call(command, ...words))

/** Waits until the question is answered with a truthy value on each of the servers. */
export const untilAll = (servers: ReadonlyArray<RedisServer>, question: (client: Client) => Promise<unknown>) =>
  Effect.forEach(servers, (server) => ask(server, (client) => waitFor(() => question(client), patience)))

const usedPorts = new Set<number>()

/** A port is given out once, so that no test gets an address that another test has vacated for a moment. */
export const newPort: Effect.Effect<number> = Effect.flatMap(Effect.promise(freePort), (port) => {
  if (usedPorts.has(port)) return newPort
  usedPorts.add(port)
  return Effect.succeed(port)
})

/** A node that knows no other. The default port of its bus could be taken by any outgoing connection. */
export const node = ({ args = [], dir, port }: RedisServerOptions = {}, bus?: number) =>
  Effect.gen(function*() {
    const busPort = bus ?? (yield* newPort)
    const server = yield* redisWith({
      dir,
      port: port ?? (yield* newPort),
      args: [
        ...["--cluster-enabled", "yes", "--cluster-port", String(busPort), "--cluster-announce-ip", "127.0.0.1"],
        ...["--cluster-node-timeout", "30000", "--cluster-replica-no-failover", "yes"],
        // A map lists a replica only after its first byte.
        ...["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"],
        ...args
      ]
    })
    const started: Node = { ...server, busPort, id: String(yield* send(server, "CLUSTER", "MYID")) }
    return started
  })

export const nodes = (count: number, options?: RedisServerOptions) =>
  Effect.all(Array.from({ length: count }, () => node(options)))

export const kill = (servers: ReadonlyArray<RedisServer>) =>
  Effect.promise(() => Promise.all(servers.map((server) => server.kill())))

/** Freezes the servers for as long as the effect runs. */
export const stalled = <A, E>(servers: ReadonlyArray<RedisServer>, effect: Effect.Effect<A, E>) =>
  Effect.acquireUseRelease(
    Effect.sync(() => servers.forEach((server) => server.freeze())),
    () => effect,
    () => Effect.sync(() => servers.forEach((server) => server.thaw()))
  )

export const closeConnections = (server: RedisServer, ...types: ReadonlyArray<"normal" | "pubsub">) =>
  Effect.forEach(types, (type) => send(server, "CLIENT", "KILL", "TYPE", type))

export const untilWell = (members: ReadonlyArray<Node>) =>
  untilAll(members, async (client) => /cluster_state:ok/.test(String(await client.call("CLUSTER", "INFO"))))

/** Waits until the map of each member lists all of these nodes at their addresses. */
export const untilListed = (members: ReadonlyArray<Node>, listed: ReadonlyArray<Node> = members) =>
  untilAll(members, async (client) => {
    const servers = (await mapAt(client)).flatMap(([, , ...servers]) => servers)
    return listed.every(({ id, port }) => servers.some((server) => server[1] === port && server[2] === id))
  })

const untilWithoutSlots = (members: ReadonlyArray<Node>, { id }: Node) =>
  untilAll(members, async (client) => (await mapAt(client)).every((range) => range[2]?.[2] !== id))

/** Introduces each node to each, which is quicker than gossip. */
export const meet = (members: ReadonlyArray<Node>) =>
  Effect.gen(function*() {
    for (const [index, one] of members.entries()) {
      for (const { busPort, port } of members.slice(0, index)) {
        yield* send(one, "CLUSTER", "MEET", "127.0.0.1", port, busPort)
      }
    }
    yield* untilAll(members, async (client) => {
      const known = String(await client.call("CLUSTER", "NODES"))
      return members.every(({ id }) => known.includes(id))
    })
  })

export const replicate = (replica: Node, primary: Node) =>
  Effect.andThen(send(replica, "CLUSTER", "REPLICATE", primary.id), untilFollowing(replica))

/** Divides the slots evenly among the first members. The others stay primaries without slots. */
export const form = (members: ReadonlyArray<Node>, shards = members.length) =>
  Effect.gen(function*() {
    const firstSlot = (index: number): number => Math.ceil(index * 16_384 / shards)
    for (const [index, member] of members.entries()) {
      yield* send(member, "CLUSTER", "SET-CONFIG-EPOCH", index + 1)
      if (index < shards) yield* send(member, "CLUSTER", "ADDSLOTSRANGE", firstSlot(index), firstSlot(index + 1) - 1)
    }
    yield* meet(members)
    yield* untilWell(members)
    return members
  })

/** The primaries, and then the replicas of the first primaries. Every map lists all of them. */
export const cluster = (shards: number, replicas = 0) =>
  Effect.gen(function*() {
    const members = yield* form(yield* nodes(shards + replicas), shards)
    yield* Effect.forEach(members.slice(shards), (replica, index) => replicate(replica, members[index]!))
    yield* untilListed(members)
    return members
  })

/** Another cluster, of one node, at the address of a dead server. */
export const strangerAt = ({ port }: RedisServer) => Effect.tap(node({ port }), (stranger) => form([stranger]))

/** Gives all slots of a primary to another, without their keys. */
export const giveSlots = (members: ReadonlyArray<Node>, from: Node, to: Node) =>
  Effect.gen(function*() {
    yield* ask(to, async (client) => {
      const slots = (await mapAt(client)).filter((range) => range[2]?.[2] === from.id)
        .flatMap(([first, last]) => Array.from({ length: last - first + 1 }, (_, index) => first + index))
      for (const words of [["IMPORTING", from.id], ["NODE", to.id]]) {
        await Promise.all(slots.map((slot) => client.call("CLUSTER", "SETSLOT", slot, ...words)))
      }
    })
    yield* untilWithoutSlots(members, from)
  })

/** Adds a new node as a replica of the primary. */
export const heirOf = (members: ReadonlyArray<Node>, primary: Node, options?: RedisServerOptions) =>
  Effect.gen(function*() {
    const heir = yield* node(options)
    // A takeover loses unless its epoch is the highest, so the heir must know every member.
    yield* meet([...members, heir])
    yield* replicate(heir, primary)
    return heir
  })

/** Promotes the heir, and waits until the members agree. */
export const takeOver = (members: ReadonlyArray<Node>, heir: Node, primary: Node) =>
  Effect.andThen(send(heir, "CLUSTER", "FAILOVER", "TAKEOVER"), untilWithoutSlots([heir, ...members], primary))

/** Makes a node forget its cluster and its data. A hard reset also changes its ID. */
export const reset = (member: Node, how: "SOFT" | "HARD") =>
  Effect.gen(function*() {
    yield* untilAll([member], async (client) => {
      // A replica refuses this, and the reset empties it.
      await client.flushall().catch(() => {})
      return client.call("CLUSTER", "RESET", how)
    })
    const after: Node = { ...member, id: String(yield* send(member, "CLUSTER", "MYID")) }
    return after
  })

/** As `redis-cli --cluster del-node`: the node keeps running, with an empty map. */
export const remove = (rest: ReadonlyArray<Node>, gone: Node) =>
  Effect.andThen(Effect.forEach(rest, (member) => send(member, "CLUSTER", "FORGET", gone.id)), reset(gone, "SOFT"))

/** Replaces each primary by a new node. `onReplaced` gets each old one once it is forgotten. Returns the new nodes. */
export const replaceAll = (old: ReadonlyArray<Node>, onReplaced: (gone: Node) => Effect.Effect<unknown>) =>
  Effect.gen(function*() {
    const members = [...old]
    for (const [index, primary] of old.entries()) {
      const heir = yield* heirOf(members, primary)
      yield* takeOver(members, heir, primary)
      members[index] = heir
      yield* Effect.forEach(members, (member) => send(member, "CLUSTER", "FORGET", primary.id))
      yield* onReplaced(primary)
    }
    yield* untilWell(members)
    return members
  })
