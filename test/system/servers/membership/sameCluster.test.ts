/** Changes that the check for strangers must allow. A stricter rule would strand the processes, or split them. */
import { describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomBytes } from "node:crypto"
import { commandProxy } from "../../../support/commandProxy.js"
import { atMost, proxyTo, slack, timed } from "../../../support/faults.js"
import * as Clusters from "./clusters.js"
import {
  assertUnited,
  assertUnused,
  byName,
  clusterTest,
  fleetOf,
  tryToWork,
  untilWorking,
  whileBusy
} from "./fleet.js"

type Members = ReadonlyArray<Clusters.Node>

const size = 4

const newNodesAt = (old: Members, args: ReadonlyArray<string> = []) =>
  Effect.forEach(old, ({ port }) => Clusters.node({ port, args }))

const changes = {
  "is rebuilt at the same addresses": (old: Members) =>
    Effect.andThen(Clusters.kill(old), Effect.flatMap(newNodesAt(old), (nodes) => Clusters.form(nodes))),
  "is reset node by node, and formed again": (old: Members) =>
    Effect.gen(function*() {
      const nodes: Array<Clusters.Node> = []
      for (const [index, node] of old.entries()) {
        nodes.push(yield* Clusters.reset(node, "HARD"))
        // The others find a new ID at its address, and from then on their maps give the former ID the port 0.
        const hasNoAddress = new RegExp(`^${node.id} .*noaddr`, "m")
        const rest = old.slice(index + 1)
        yield* Clusters.untilAll(rest, async (client) => hasNoAddress.test(String(await client.cluster("NODES"))))
        // Long enough for the processes to get that map, and in the end to ask their configured addresses.
        yield* Effect.sleep(1_500)
      }
      return yield* Clusters.form(nodes)
    }),
  "replaces each node, until the URL names none": (old: Members) =>
    Clusters.replaceAll(old, (gone) => Clusters.kill([gone]))
}

const stalls = {
  "one primary after the other": { groups: (members: Members) => members.slice(1).map((one) => [one]), millis: 3_500 },
  "all primaries": { groups: (members: Members) => [members], millis: 9_000 }
}

describe.concurrent("a cluster that stays ours", () => {
  for (const [what, { groups, millis }] of Object.entries(stalls)) {
    clusterTest(
      `R69: A stall of ${what} moves no process to a stranger at the URL's address`,
      () =>
        Effect.gen(function*() {
          const old = yield* Clusters.cluster(3)
          const [seed, rest] = [old[0]!, old.slice(1)]
          const fleet = yield* fleetOf(size, old, seed)
          const heir = yield* Clusters.heirOf(old, seed)
          yield* Clusters.kill([seed])
          yield* Clusters.takeOver(rest, heir, seed)
          yield* untilWorking(fleet)
          const members = [heir, ...rest]
          const stranger = yield* Clusters.strangerAt(seed)
          for (const group of groups(members)) {
            yield* Effect.all([Clusters.stalled(group, Effect.sleep(millis)), tryToWork(fleet)], { concurrency: 2 })
          }
          yield* assertUnited(fleet, members)
          yield* assertUnused(stranger)
        })
    )
  }

  for (const [what, change] of Object.entries(changes)) {
    clusterTest(`R69: Busy processes stay with a cluster that ${what}`, () =>
      Effect.gen(function*() {
        const old = yield* Clusters.cluster(3)
        const fleet = yield* fleetOf(size, old, old[0]!)
        yield* assertUnited(fleet, yield* whileBusy(fleet, change(old)))
      }))
  }

  for (const [what, count] of [["without its replicas", 3], ["with replicas that no map lists yet", 6]] as const) {
    clusterTest(
      `R69: A process returns soon to a cluster that is rebuilt in place ${what}`,
      () =>
        Effect.gen(function*() {
          const old = yield* Clusters.cluster(3, 3)
          const fleet = yield* fleetOf(1, old, old[0]!)
          yield* Clusters.kill(old)
          const members = yield* newNodesAt(old.slice(0, count), ["--repl-ping-replica-period", "60"])
          yield* Clusters.form(members, 3)
          yield* Effect.forEach(members.slice(3), (replica, index) => Clusters.replicate(replica, members[index]!))
          const [, took] = yield* timed(untilWorking(fleet))
          atMost(`until locks on a cluster rebuilt ${what}`, took, 3_500 + slack)
          yield* assertUnited(fleet, members)
        })
    )
  }

  clusterTest(
    "R69: Processes follow the only replica when the only primary dies, which the URL names",
    () =>
      Effect.gen(function*() {
        const old = yield* Clusters.cluster(1, 1)
        const [primary, heir] = [old[0]!, old[1]!]
        const fleet = yield* fleetOf(size, old, primary)
        yield* whileBusy(fleet, Effect.andThen(Clusters.kill([primary]), Clusters.takeOver([], heir, primary)))
        yield* assertUnited(fleet, [heir])
      })
  )

  clusterTest(
    "R69: Processes reconnect to a pool of proxies that reports another node ID each time",
    () =>
      Effect.gen(function*() {
        const members = yield* Clusters.cluster(1)
        const map = "return {{0, 16383, {'127.0.0.1', tonumber(ARGV[1]), ARGV[2]}}}"
        const pool: { readonly port: number } = yield* commandProxy(members[0]!, (command) =>
          /^cluster slots$/i.test(command.join(" "))
            ? ["EVAL", map, "0", String(pool.port), randomBytes(20).toString("hex")]
            : command)
        const fleet = yield* fleetOf(size, members, pool)
        yield* Clusters.closeConnections(members[0]!, "normal", "pubsub")
        yield* assertUnited(fleet, members)
      })
  )

  clusterTest(
    "R69: A stall does not split the processes when the URL's name already leads to another cluster",
    () =>
      Effect.gen(function*() {
        const [ours, other] = yield* Effect.all([Clusters.cluster(1), Clusters.cluster(1)], { concurrency: 2 })
        const name = yield* proxyTo(ours[0]!)
        const fleet = yield* fleetOf(2, ours, byName(name))
        name.retarget(other[0]!.port)
        // Only one process notices the stall.
        const noticed = tryToWork(fleet.slice(0, 1))
        yield* Effect.all([Clusters.stalled(ours, Effect.sleep(6_000)), noticed], { concurrency: 2 })
        yield* assertUnited(fleet, ours)
        yield* assertUnused(other[0]!)
      })
  )
})
