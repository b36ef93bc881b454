/** Open connections that fall silent while new ones work, to a primary behind sentinels and to a cluster. */
import { describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { ServiceOptions } from "../../support/faults.js"
import { atMost, nothingUnhandled, proxyTo, serveCold, test, timed, untilWaiting } from "../../support/faults.js"
import type { Proxy } from "../../support/proxy.js"
import { waitFor } from "../../support/until.js"
import { ask, clustered, watched } from "./topologies.js"

interface World {
  readonly options: ServiceOptions
  /** One proxy in front of each server that clients connect to. */
  readonly proxies: ReadonlyArray<Proxy>
}

/** A sentinel that reports the address of the proxy. */
const sentinel = Effect.gen(function*() {
  const { primary, sentinels } = yield* watched({ sentinels: 1 })
  const proxy = yield* proxyTo(primary)
  yield* Effect.forEach(
    sentinels,
    (one) => ask(one, (client) => client.call("SENTINEL", "MONITOR", "proxied", "127.0.0.1", proxy.port, 1))
  )
  const addresses = sentinels.map(({ port }) => ({ host: "127.0.0.1", port }))
  return { options: { sentinel: { name: "proxied", sentinels: addresses } }, proxies: [proxy] }
})

/** A cluster whose primaries announce the addresses of their proxies. */
const cluster = Effect.gen(function*() {
  const { primaries } = yield* clustered()
  const proxies = yield* Effect.forEach(primaries, (primary) =>
    Effect.gen(function*() {
      const proxy = yield* proxyTo(primary)
      yield* ask(primary, async (client) => {
        await client.config("SET", "cluster-announce-bus-port", primary.port + 10_000)
        await client.config("SET", "cluster-announce-port", proxy.port)
      })
      return proxy
    }))
  // Until the gossip has spread, a client would bypass a proxy, and then see the server's address change.
  const namesProxies = (nodes: unknown) => proxies.every(({ port }) => String(nodes).includes(`:${port}@`))
  yield* Effect.forEach(
    primaries,
    (primary) => ask(primary, (client) => waitFor(() => client.call("CLUSTER", "NODES"), 20_000, namesProxies))
  )
  return { options: { cluster: { nodes: proxies.map(({ port }) => ({ host: "127.0.0.1", port })) } }, proxies }
})

const worlds: ReadonlyArray<readonly [string, Effect.Effect<World, never, Scope.Scope>]> = [
  ["Sentinel", sentinel],
  ["Cluster", cluster]
]

describe.each(worlds)("open connections that fall silent while new ones work, with %s", (name, world) => {
  test("A released lock reaches a waiter in another process within 2.5 seconds after connections fall silent", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { options, proxies } = yield* world
      const times = { ttl: "10 seconds", commandTimeout: "5 seconds" } as const
      const [first, second] = yield* Effect.all([
        serveCold("", { ...options, ...times }),
        serveCold("", { ...options, ...times })
      ])
      const lock = yield* first.dlock.once("k")
      const waiter = yield* Effect.forkChild(second.dlock.lock("k"))
      yield* untilWaiting(first.dlock, "k", 1)
      for (const proxy of proxies) {
        proxy.stall()
        proxy.heal({ leaveDead: true })
      }
      const [, took] = yield* timed(Effect.andThen(Effect.ignore(lock.release), Fiber.join(waiter)))
      atMost(`forgotten connections, ${name}: hand-over`, took, 2_500)
    }))
})
