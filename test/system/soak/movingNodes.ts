/** Nodes of a cluster that return at new addresses, as pods do, while a stranger gets the old one. */
import * as Effect from "effect/Effect"
import type { Proxy } from "../../support/proxy.js"
import type { RedisServer } from "../../support/redisServer.js"
import { redisWith } from "../../support/redisServer.js"
import type { World } from "./deployment.js"
import { aWhile, ttl } from "./deployment.js"
import { routes } from "./routes.js"
import { strangers } from "./strangers.js"
import { proxyTo } from "./topology.js"

/** When all have been used, the one that has been vacant for longest is used again. */
const sparesCount = 4

export const movable = (nodes: ReadonlyArray<RedisServer>, rights: ReadonlyArray<string>) =>
  Effect.gen(function*() {
    const strangerFor = yield* strangers(rights)
    // A node keeps its real port and announces that of an entrance, through which its replica then reaches it.
    const spares = yield* Effect.replicateEffect(proxyTo(nodes[0]!), sparesCount)
    const entrances = new Map<number, Proxy>()
    const { network, toNobody, toNode, toStranger } = yield* routes(nodes, spares.map(({ port }) => port))

    /** The port under which the cluster knows the node. */
    const announced = ({ port }: RedisServer): number => entrances.get(port)?.port ?? port

    /** Returns the node's new server. The stranger leaves before the next move, so it never has two addresses. */
    const move = (world: World, node: RedisServer) =>
      Effect.gen(function*() {
        const [from, former, to] = [announced(node), entrances.get(node.port), spares.shift()!]
        const stranger = yield* strangerFor(from, world.random)
        yield* Effect.promise(() => node.kill())
        toStranger(from, stranger, world)
        yield* aWhile(world)
        to.retarget(node.port)
        entrances.set(node.port, to)
        // The arguments of a server are fixed, so another one takes over its files. They hold the data and the node ID.
        const { args, dir, port } = nodes.find((first) => first.port === node.port)!
        const returned = yield* redisWith({ dir, port, args: [...args, "--cluster-announce-port", String(to.port)] })
        toNode(to.port, returned)
        // A primary refuses commands for two seconds after its start. Only then can it grant what the stranger grants.
        yield* Effect.sleep(2_000 + world.random.between(0.5, 2) * ttl)
        toNobody(from)
        if (former !== undefined) spares.push(former)
        return returned
      })

    return { announced, move, network }
  })
