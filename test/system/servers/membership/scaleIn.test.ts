/** A healthy cluster loses most of its primaries while the processes are idle, so they see no map in between. */
import { describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { atMost, timed } from "../../../support/faults.js"
import * as Clusters from "./clusters.js"
import { assertUnited, byName, clusterTest, fleetOf, holdLocks, untilWorking } from "./fleet.js"

const shrinks = [
  { what: "from seven shards to three", from: 7, to: 3 },
  { what: "from three shards to one", from: 3, to: 1 },
  { what: "behind a host name", from: 3, to: 1, hasName: true },
  { what: "whose former addresses are silent", from: 3, to: 1, isSilent: true }
]

/** The hash tag of slot 0, which stays on the first primary. */
const firstSlot = "3560"

/** Less than the second after which a process asks its configured addresses. */
const limit = 900

describe("a cluster that shrinks", () => {
  for (const { from, hasName = false, isSilent = false, to, what } of shrinks) {
    clusterTest(
      `R69: Processes keep their locks and get new ones at once after a scale-in ${what}`,
      () =>
        Effect.gen(function*() {
          const old = yield* Clusters.cluster(from)
          const [staying, leaving] = [old.slice(0, to), old.slice(to)]
          const fleet = yield* fleetOf(4, old, hasName ? byName(old[0]!) : old[0]!)
          const renew = yield* holdLocks(fleet, firstSlot)
          for (const [index, node] of leaving.entries()) yield* Clusters.giveSlots(old, node, staying[index % to]!)
          for (const node of leaving) yield* Clusters.remove(staying, node)
          yield* Clusters.kill(leaving)
          for (const { port } of isSilent ? leaving : []) (yield* Clusters.node({ port })).freeze()
          yield* Clusters.untilWell(staying)
          const [, took] = yield* timed(untilWorking(fleet))
          atMost(`until locks after a scale-in ${what}`, took, limit)
          // A new socket to a primary that has stayed must count as well.
          yield* Clusters.closeConnections(staying[0]!, "normal")
          yield* assertUnited(fleet, staying)
          yield* renew
        })
    )
  }

  clusterTest(
    "R69: Processes get locks at once when new primaries have all slots, and the old ones stay members",
    () =>
      Effect.gen(function*() {
        const members = yield* Clusters.nodes(6, { args: ["--cluster-allow-replica-migration", "no"] })
        yield* Clusters.form(members, 3)
        const fleet = yield* fleetOf(4, members, members[0]!)
        for (const [index, node] of members.slice(0, 3).entries()) {
          yield* Clusters.giveSlots(members, node, members[index + 3]!)
        }
        const [, took] = yield* timed(untilWorking(fleet))
        atMost("until locks on the new primaries", took, limit)
        yield* Clusters.closeConnections(members[3]!, "normal")
        yield* assertUnited(fleet, members)
      })
  )
})
