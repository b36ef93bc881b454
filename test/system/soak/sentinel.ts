/** A primary, a replica and three sentinels. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { waitFor } from "../../support/until.js"
import { ask, follow, watched } from "../servers/topologies.js"
import { aWhile, calm, forgetting, replacing, ttl } from "./deployment.js"
import { movable } from "./movingSentinels.js"
import { killed, processFaults, sentinelFaults } from "./processFaults.js"
import type { ServerFault } from "./serverFaults.js"
import { frozen, serverFaults, unshardedFaults } from "./serverFaults.js"
import type { Topology } from "./topology.js"
import { addressOf, durable, natMapOf, proxyTo, rights, user } from "./topology.js"

/** Longer than any fault, so that the sentinels begin no failover that the judge does not know of. */
const downAfterMillis = 60_000

/** The time in which docs/failover.md promises that a process follows a failover. */
const switchMillis = 2_000

const start: Topology["start"] = Effect.gen(function*() {
  const { name, sentinels, ...servers } = yield* watched({ args: durable(rights), downAfterMillis })
  let [primary, replica] = [servers.primary, servers.replicas[0]!]
  const all = [primary, replica]
  const { addresses, inUse, rollingRestart } = yield* movable(name, sentinels)

  const downAfter = (millis: number, living = sentinels) =>
    Effect.forEach(
      living,
      (sentinel) => ask(sentinel, (client) => client.call("SENTINEL", "SET", name, "down-after-milliseconds", millis))
    )

  const isNext = (address: unknown) => String(address).endsWith(`,${replica.port}`)

  const untilNextIsNamedBy = (some: typeof sentinels) =>
    Effect.forEach(
      some,
      (sentinel) =>
        ask(
          sentinel,
          (client) => waitFor(() => client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name), 60_000, isNext)
        )
    )

  /** Waits until every sentinel names the replica as the primary. */
  const untilSwitched = Effect.map(untilNextIsNamedBy(sentinels), () => {
    ;[primary, replica] = [replica, primary]
  })

  /** The sentinels would do the same after ten seconds. */
  const demoteFormer = Effect.gen(function*() {
    yield* follow(replica, primary)
    for (const type of ["NORMAL", "PUBSUB"]) yield* ask(replica, (c) => c.call("CLIENT", "KILL", "TYPE", type))
  })

  const replaced: ServerFault = (world) =>
    Effect.gen(function*() {
      yield* follow(replica, primary)
      yield* replacing(world, Effect.promise(() => primary.kill()))
      yield* downAfter(500)
      yield* untilSwitched
      yield* downAfter(downAfterMillis)
      yield* Effect.promise(() => replica.restart())
      yield* follow(replica, primary)
    })

  /** The old primary accepts writes until it is demoted, and they are lost. */
  const planned: ServerFault = (world) =>
    Effect.gen(function*() {
      yield* follow(replica, primary)
      const failOver = ask(world.random.pick(sentinels), (client) =>
        // A sentinel refuses until it has seen that the replica is fit, and can abandon a failover that it has begun.
        waitFor(async () => {
          const hasSwitched = isNext(await client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name))
          if (!hasSwitched) await client.call("SENTINEL", "FAILOVER", name).catch(String)
          return hasSwitched
        }, 60_000))
      yield* forgetting(
        world,
        Effect.gen(function*() {
          yield* failOver
          yield* untilSwitched
          // A process cannot learn of the failover while it is cut off from the sentinels.
          yield* calm(world)
          yield* Effect.sleep(switchMillis)
        })
      )
      // The judge excuses nothing here, so a process that still uses the old primary shows as a second holder.
      yield* Effect.sleep(ttl)
      yield* demoteFormer
    }).pipe(Effect.scoped)

  /**
   * The primary dies together with a sentinel, and both return unaware of the failover. The judge excuses the writes
   * that the death loses, and nothing at the return. A process that has heard only the outdated sentinel cannot know
   * better, so none starts or is cut off during the return.
   */
  const rebooted: ServerFault = (world) =>
    Effect.gen(function*() {
      const outdated = world.random.pick(sentinels)
      const others = sentinels.filter((sentinel) => sentinel !== outdated)
      yield* follow(replica, primary)
      yield* replacing(world, Effect.promise(() => Promise.all([primary.kill(), outdated.kill()])))
      yield* downAfter(500, others)
      yield* untilNextIsNamedBy(others)
      yield* downAfter(downAfterMillis, others)
      const calmness = yield* Scope.make()
      yield* Effect.provideService(calm(world), Scope.Scope, calmness)
      // A process that starts now has no earlier answer of the outdated sentinel to compare with.
      const victim = world.random.pick(world.processes.filter(({ hasExited }) => !hasExited))
      yield* killed(world, victim)
      yield* Effect.sleep(switchMillis)
      yield* Effect.promise(() => primary.restart({ keepData: true }))
      // The others would often correct it before any process has asked it.
      for (const sentinel of others) sentinel.freeze()
      yield* Effect.promise(() => outdated.restart())
      yield* Effect.sleep(world.random.between(600, 1_200))
      for (const sentinel of others) sentinel.thaw()
      yield* untilSwitched
      yield* Effect.sleep(ttl)
      yield* demoteFormer
      yield* Scope.close(calmness, Exit.void)
    })

  /**
   * A process that was cut off meanwhile knows only the first sentinel. It gets time to discover the others, because the
   * next fault can kill that one.
   */
  const moved: ServerFault = (world) =>
    Effect.gen(function*() {
      yield* rollingRestart
      yield* calm(world)
      yield* Effect.sleep(switchMillis)
    }).pipe(Effect.scoped)

  return {
    primaries: () => [primary],
    rights,
    network: () =>
      Effect.gen(function*() {
        const toRedis = yield* Effect.forEach(all, proxyTo)
        const toSentinels = yield* Effect.forEach(addresses, ({ entrance }) => proxyTo(entrance))
        const natMap = natMapOf([...all, ...addresses], [...toRedis, ...toSentinels])
        const configured = inUse.map((address) => toSentinels[addresses.indexOf(address)]!)
        const sentinel = { ...user, name, sentinels: configured.map(addressOf), natMap }
        return { toRedis, toSentinels, options: { sentinel } }
      }),
    serverFaults: {
      ...serverFaults,
      ...unshardedFaults,
      "Sentinel: replaces a killed primary": replaced,
      "Sentinel: planned failover": planned,
      "Sentinel: a host dies and returns with its files": rebooted,
      "Sentinel: rolling restart with new addresses": moved,
      "Sentinel: stopped (SIGSTOP)": (world) => frozen(world, world.random.pick(sentinels)),
      "Sentinel: killed and started": (world) =>
        Effect.gen(function*() {
          const sentinel = world.random.pick(sentinels)
          yield* Effect.promise(() => sentinel.kill())
          yield* aWhile(world)
          yield* Effect.promise(() => sentinel.restart())
        })
    },
    processFaults: { ...processFaults, ...sentinelFaults }
  }
})

export const sentinel: Topology = { clients: ["ioredis 5", "ioredis 6", "lent ioredis 5", "lent ioredis 6"], start }
