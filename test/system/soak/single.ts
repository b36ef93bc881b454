/** A primary and a replica behind one address, which moves in a failover. */
import * as Effect from "effect/Effect"
import type { Proxy } from "../../support/proxy.js"
import { ask, follow, replicated } from "../servers/topologies.js"
import { replacing } from "./deployment.js"
import { processFaults } from "./processFaults.js"
import type { ServerFault } from "./serverFaults.js"
import { serverFaults, unshardedFaults } from "./serverFaults.js"
import type { Topology } from "./topology.js"
import { durable, proxyTo, rights, user } from "./topology.js"

const start: Topology["start"] = Effect.gen(function*() {
  const servers = yield* replicated({ args: durable(rights) })
  let [primary, replica] = [servers.primary, servers.replicas[0]!]
  const proxies: Array<Proxy> = []

  /** Promotes the replica, which lacks the primary's last writes. */
  const failover: ServerFault = (world) =>
    Effect.gen(function*() {
      const [old, next] = [primary, replica]
      yield* replacing(
        world,
        Effect.gen(function*() {
          yield* ask(next, (client) => client.replicaof("NO", "ONE"))
          yield* Effect.sleep(world.random.between(0, 300))
          yield* Effect.promise(() => old.kill())
        })
      )
      yield* Effect.sleep(world.random.between(0, 300))
      primary = next
      replica = old
      for (const proxy of proxies) proxy.retarget(next.port)
      yield* Effect.promise(() => old.restart())
      yield* follow(old, next)
    })

  return {
    primaries: () => [primary],
    rights,
    network: () =>
      Effect.gen(function*() {
        const proxy = yield* proxyTo(primary)
        // A failover may have ended while the proxy started.
        proxy.retarget(primary.port)
        proxies.push(proxy)
        const url = proxy.url.replace("//", `//${user.username}:${user.password}@`)
        return { toRedis: [proxy], toSentinels: [], options: { url } }
      }),
    serverFaults: { ...serverFaults, ...unshardedFaults, "Redis: failover to a replica that lags": failover },
    processFaults
  }
})

export const single: Topology = { clients: ["ioredis 6", "ioredis 5", "node-redis 6"], start }
