/** Decides who answers each process at each address of a cluster. A port stands for an address. */
import * as Effect from "effect/Effect"
import type { Proxy } from "../../support/proxy.js"
import type { RedisServer } from "../../support/redisServer.js"
import type { World } from "./deployment.js"
import { hasHadGrant } from "./deployment.js"
import type { Network, Servers } from "./topology.js"
import { addressOf, natMapOf, proxyTo, user } from "./topology.js"

/** The addresses of one process. */
interface View {
  readonly network: Network
  readonly proxies: ReadonlyMap<number, Proxy>
  readonly seeds: ReadonlyArray<number>
}

/** Only a grant proves that a process has a map of our cluster. */
const hasMap = ({ processes }: World, { network }: View): boolean =>
  processes.some((one) => one.network === network && hasHadGrant(one))

/** A process gets its `natMap` when it starts, so the spare addresses exist beforehand. */
export const routes = (nodes: ReadonlyArray<RedisServer>, spares: ReadonlyArray<number>) =>
  Effect.gen(function*() {
    // A process's own proxy cannot refuse for this purpose, because the end of a network fault would undo that.
    const nobody = yield* proxyTo(nodes[0]!)
    nobody.refuse()
    const ports = [...nodes.map(({ port }) => port), ...spares]
    const ours = new Map(nodes.map((node) => [node.port, node]))
    const strangers = new Map<number, RedisServer>()
    const views: Array<View> = []

    const network: Servers["network"] = () =>
      Effect.map(Effect.replicateEffect(proxyTo(nobody), ports.length), (toRedis) => {
        const proxies = new Map(ports.map((port, i) => [port, toRedis[i]!]))
        for (const [port, proxy] of proxies) {
          proxy.retarget((ours.get(port) ?? strangers.get(port) ?? nobody).port)
        }
        // A new process trusts its seeds, so it gets the present addresses of our nodes.
        const seeds = [...ours.keys()]
        const natMap = natMapOf(ports.map((port) => ({ port })), toRedis)
        const cluster = { ...user, nodes: seeds.map((port) => addressOf(proxies.get(port)!)), natMap }
        const network = { toRedis, toSentinels: [], options: { cluster } }
        views.push({ network, proxies, seeds })
        return network
      })

    const lead = (port: number, whoAnswers: (view: View) => { readonly port: number }): void => {
      ours.delete(port)
      strangers.delete(port)
      for (const view of views) {
        const proxy = view.proxies.get(port)!
        proxy.retarget(whoAnswers(view).port)
        proxy.killAll()
      }
    }

    return {
      network,
      toNobody: (port: number): void => lead(port, () => nobody),
      toNode: (port: number, node: RedisServer): void => {
        lead(port, () => node)
        ours.set(port, node)
      },
      toStranger: (port: number, stranger: RedisServer, world: World): void => {
        // A process that is still asking its seeds cannot tell a stranger among them from our cluster.
        const isSpared = (view: View) => view.seeds.includes(port) && !hasMap(world, view)
        lead(port, (view) => isSpared(view) ? nobody : stranger)
        strangers.set(port, stranger)
      }
    }
  })
