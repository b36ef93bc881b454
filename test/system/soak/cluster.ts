/** A cluster of three primaries with a replica each. */
import * as Effect from "effect/Effect"
import { slotOf } from "../../../src/internal/redis/driver/slots.js"
import type { RedisServer } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { ask, clustered, moveSlots, untilFollowing } from "../servers/topologies.js"
import { aWhile, replacing } from "./deployment.js"
import { movable } from "./movingNodes.js"
import { processFaults } from "./processFaults.js"
import type { ServerFault } from "./serverFaults.js"
import { serverFaults } from "./serverFaults.js"
import type { Topology } from "./topology.js"
import { durable, rights as common } from "./topology.js"

const rights = [...common, "+cluster|slots"]

const until = (server: RedisServer, command: string, pattern: RegExp) =>
  ask(server, (client) => {
    const [name = "", ...args] = command.split(" ")
    return waitFor(async () => String(await client.call(name, args)), 60_000, (reply) => pattern.test(reply))
  })

/** Matches a node that has the role, and is not suspected to be down. */
const hasRole = (port: number, role: string) => RegExp(`:${port}@\\S+ (myself,)?${role}(,nofailover)? `)

/** The owner of each range of slots, as this node knows it. */
const ownersBy = (node: RedisServer): Promise<string> =>
  Effect.runPromise(ask(node, async (client) => {
    const ranges = await client.cluster("SLOTS")
    return ranges.map(([from, to, primary]) => `${from}-${to} at ${primary?.[1]}`).sort().join()
  }))

const start: Topology["start"] = Effect.gen(function*() {
  const servers = yield* clustered({ args: [...durable(rights), "--cluster-replica-no-failover", "yes"] })
  const [primaries, replicas] = [[...servers.primaries], [...servers.replicas]]
  const { announced, move, network } = yield* movable([...primaries, ...replicas], rights)

  /** Waits until all nodes agree on the roles and the slots, and the replicas are in sync. */
  const untilWell = Effect.gen(function*() {
    const all = [...primaries, ...replicas]
    for (const node of all) {
      for (const one of primaries) yield* until(node, "CLUSTER NODES", hasRole(announced(one), "master"))
      for (const one of replicas) yield* until(node, "CLUSTER NODES", hasRole(announced(one), "slave"))
      yield* until(node, "CLUSTER INFO", /cluster_state:ok/)
    }
    // If a replica is promoted before it has heard of its primary's new slot, that slot has no owner for good.
    yield* Effect.promise(() =>
      waitFor(() => Promise.all(all.map(ownersBy)), 60_000, (views) => new Set(views).size === 1)
    )
    for (const replica of replicas) yield* untilFollowing(replica)
  })

  const promote = (primary: RedisServer, ...how: ReadonlyArray<string>) =>
    Effect.gen(function*() {
      const shard = primaries.indexOf(primary)
      const replica = replicas[shard]!
      yield* ask(replica, (client) => client.call("CLUSTER", "FAILOVER", ...how))
      yield* until(replica, "INFO replication", /role:master/)
      primaries[shard] = replica
      replicas[shard] = primary
    })

  const replaced: ServerFault = (world, primary) =>
    Effect.gen(function*() {
      yield* replacing(world, Effect.promise(() => primary.kill()))
      yield* aWhile(world)
      yield* promote(primary, "FORCE")
      yield* Effect.promise(() => primary.restart())
    })

  const resharded: ServerFault = ({ random }, from) =>
    Effect.gen(function*() {
      const keys = yield* ask(from, (client) => client.keys("*{*"))
      const slots = [...new Set(keys.map(slotOf))].filter(() => random.chance(0.5))
      yield* moveSlots(from, random.pick(primaries.filter((to) => to !== from)), slots)
    })

  const moved: ServerFault = (world, primary) =>
    Effect.gen(function*() {
      const shard = primaries.indexOf(primary)
      const nodes = world.random.chance(0.25) ? replicas : primaries
      nodes[shard] = yield* move(world, nodes[shard]!)
    })

  const faults: Record<string, ServerFault> = {
    ...serverFaults,
    "Cluster: replaces a killed primary": replaced,
    // These lose no data, so the judge excuses nothing.
    "Cluster: planned failover": (_, primary) => promote(primary),
    "Cluster: slots move": resharded,
    "Cluster: a node returns at a new address, and a stranger has the old one": moved
  }

  return {
    primaries: () => primaries,
    rights,
    network,
    serverFaults: Object.fromEntries(
      Object.entries(faults).map(([kind, fault]): [string, ServerFault] => [
        kind,
        (world, primary) => Effect.andThen(fault(world, primary), untilWell)
      ])
    ),
    processFaults
  }
})

export const cluster: Topology = { clients: ["ioredis 5", "ioredis 6"], start }
