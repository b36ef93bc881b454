/** A cluster of one shard can lose every node ID that a process knows in a single failover. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { proxyTo } from "../../../support/faults.js"
import type { RedisServerOptions } from "../../../support/redisServer.js"
import { until } from "../../../support/until.js"
import * as Clusters from "./clusters.js"
import type { Fleet } from "./fleet.js"
import { assertUnited, assertUnused, byName, clusterTest, each, holdLocks, idleFleetOf } from "./fleet.js"

const shard = Effect.map(Clusters.cluster(1, 1), (old) => ({ old, primary: old[0]!, replica: old[1]! }))

/** The test's scope would stop an heir first, and each release would then wait for it. */
const closeAll = (fleet: Fleet) => each(fleet, ({ close }) => close)

const replace = (replica: Clusters.Node, primary: Clusters.Node, options?: RedisServerOptions) =>
  Effect.gen(function*() {
    yield* Clusters.kill([replica])
    yield* Clusters.send(primary, "CLUSTER", "FORGET", replica.id)
    return yield* Clusters.heirOf([primary], primary, options)
  })

/** The processes notice nothing until the old primary dies, and by then no map lists it. */
const failovers = {
  "a crash": (primary: Clusters.Node, heir: Clusters.Node) =>
    Effect.gen(function*() {
      primary.freeze()
      yield* Clusters.takeOver([], heir, primary)
      yield* Clusters.kill([primary])
    }),
  "a planned failover": (primary: Clusters.Node, heir: Clusters.Node) =>
    Effect.gen(function*() {
      yield* Clusters.takeOver([primary], heir, primary)
      yield* Clusters.send(heir, "CLUSTER", "FORGET", primary.id)
      yield* Clusters.kill([primary])
    })
}

describe.concurrent("a cluster of one shard", () => {
  for (const [what, failOver] of Object.entries(failovers)) {
    clusterTest(
      `R69: Processes keep their locks when a replica that was replaced in place takes over after ${what}`,
      () =>
        Effect.gen(function*() {
          const { old, primary, replica } = yield* shard
          const { fleet } = yield* idleFleetOf(2, old, primary)
          const renew = yield* holdLocks(fleet, "a")
          const heir = yield* replace(replica, primary, { port: replica.port })
          yield* failOver(primary, heir)
          yield* assertUnited(fleet, [heir])
          yield* renew
          yield* closeAll(fleet)
        })
    )
  }

  clusterTest(
    "R69: A process that finds such a replica through the URL does not start afresh",
    () =>
      Effect.gen(function*() {
        const { old, primary, replica } = yield* shard
        const name = yield* proxyTo(primary)
        const { fleet } = yield* idleFleetOf(1, old, byName(name))
        const renew = yield* holdLocks(fleet, "a")
        const heir = yield* replace(replica, primary, { port: replica.port })
        // The connection for slots would find the heir first.
        fleet[0]!.commands.disconnect()
        yield* failovers["a crash"](primary, heir)
        name.retarget(heir.port)
        yield* assertUnited(fleet, [heir])
        yield* renew
        yield* closeAll(fleet)
      })
  )

  clusterTest("R69: No process moves to another cluster at the address of the replica", () =>
    Effect.gen(function*() {
      const { old, primary, replica } = yield* shard
      const { fleet } = yield* idleFleetOf(2, old, primary)
      yield* Clusters.kill([replica])
      const stranger = yield* Clusters.strangerAt(replica)
      yield* Clusters.closeConnections(primary, "normal", "pubsub")
      yield* each(fleet, ({ lines }) => until(() => lines.some(({ text }) => text.includes("does not belong"))))
      yield* assertUnited(fleet, [primary])
      yield* assertUnused(stranger)
    }))

  clusterTest("R69: Idle processes learn of a replica at a new address, and follow it", () =>
    Effect.gen(function*() {
      const { old, primary, replica } = yield* shard
      const { fleet, reload } = yield* idleFleetOf(2, old, primary)
      const renew = yield* holdLocks(fleet, "a")
      const heir = yield* replace(replica, primary)
      yield* Clusters.untilListed([primary, heir])
      yield* reload
      yield* failovers["a crash"](primary, heir)
      yield* assertUnited(fleet, [heir])
      yield* renew
      yield* closeAll(fleet)
    }))

  clusterTest(
    "R69: Processes reload the map every 30 to 60 seconds, out of step and silently, until they close",
    () =>
      Effect.gen(function*() {
        const members = yield* Clusters.cluster(1)
        const { fleet, reload, timers } = yield* idleFleetOf(4, members, members[0]!)
        const delays = [...timers.values()]
        for (let round = 0; round < 2; round++) {
          yield* reload
          delays.push(...timers.values())
        }
        const [shortest, longest] = [Math.min(...delays), Math.max(...delays)]
        assert.isAtLeast(shortest, 29_000)
        assert.isAtMost(longest, 60_000)
        assert.isAbove(longest - shortest, 1_000)
        assert.deepStrictEqual(fleet.flatMap(({ lines }) => lines), [])
        yield* closeAll(fleet)
        assert.strictEqual(timers.size, 0)
      })
  )
})
