/** The whole cluster is at new addresses, and only the host name of the URL leads there. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as fs from "node:fs"
import * as path from "node:path"
import { atMost, proxyTo, timed } from "../../../support/faults.js"
import { until } from "../../../support/until.js"
import * as Clusters from "./clusters.js"
import type { Fleet } from "./fleet.js"
import { assertUnited, assertUnused, byName, clusterTest, each, freshStarts, idleFleetOf, whileBusy } from "./fleet.js"

type Members = ReadonlyArray<Clusters.Node>

const afreshMillis = 30_000

const behindName = Effect.gen(function*() {
  const old = yield* Clusters.cluster(3)
  const name = yield* proxyTo(old[0]!)
  const { fleet } = yield* idleFleetOf(3, old, byName(name))
  return { old, name, fleet }
})

/** Waits until every process has started afresh. None had a reason to miss a map before `from`. */
const untilAfresh = (fleet: Fleet, from: number) =>
  each(fleet, (process) =>
    Effect.gen(function*() {
      const [, took] = yield* timed(until(() => freshStarts(process).length > 0, undefined, 2 * afreshMillis))
      assert.isAtLeast(performance.now() - from, afreshMillis - 1_000, "until a process starts afresh")
      atMost("until a process starts afresh", took, afreshMillis + 10_000)
    }))

/** What becomes of the old addresses. Each returns the servers that no process may use. */
const endings = {
  "refuse connections": (old: Members) => Effect.as(Clusters.kill(old), []),
  "are silent": (old: Members) => Effect.as(Effect.sync(() => old.forEach((node) => node.freeze())), []),
  "belong to other clusters": (old: Members) =>
    Effect.andThen(Clusters.kill(old), Effect.forEach(old, Clusters.strangerAt, { concurrency: "unbounded" }))
}

/** Starts dead nodes at new addresses, with their IDs and slots. */
const restore = (old: Members) =>
  Effect.gen(function*() {
    const ports = yield* Effect.forEach(old, () => Effect.all({ port: Clusters.newPort, bus: Clusters.newPort }))
    const readdress = (text: string, { busPort, port }: Clusters.Node, index: number): string =>
      text.replace(`:${port}@${busPort}`, `:${ports[index]!.port}@${ports[index]!.bus}`)
    const members = yield* Effect.forEach(old, ({ dir }, index) => {
      const file = path.join(dir, "nodes.conf")
      fs.writeFileSync(file, old.reduce(readdress, fs.readFileSync(file, "utf8")))
      return Clusters.node({ dir, port: ports[index]!.port }, ports[index]!.bus)
    })
    yield* Clusters.untilWell(members)
    return members
  })

describe.concurrent("a cluster at new addresses", () => {
  for (const [what, end] of Object.entries(endings)) {
    clusterTest(
      `R69: Processes start afresh from the URL after 30 seconds if all known addresses ${what}`,
      () =>
        Effect.gen(function*() {
          const members = yield* Clusters.cluster(3)
          const { fleet, name, old } = yield* behindName
          name.retarget(members[0]!.port)
          const from = performance.now()
          const strangers: Members = yield* end(old)
          yield* whileBusy(fleet, untilAfresh(fleet, from))
          yield* assertUnited(fleet, members, { hasStartedAfresh: true })
          yield* Effect.forEach(strangers, assertUnused)
        })
    )
  }

  clusterTest(
    "R69: Processes start afresh after 30 seconds if every node was removed while they were idle",
    () =>
      Effect.gen(function*() {
        const { fleet, name, old } = yield* behindName
        const members = yield* Clusters.replaceAll(old, (gone) => Clusters.reset(gone, "SOFT"))
        name.retarget(members[0]!.port)
        yield* whileBusy(fleet, untilAfresh(fleet, performance.now()))
        yield* assertUnited(fleet, members, { hasStartedAfresh: true })
      })
  )

  clusterTest(
    "R69: Processes find their own nodes at new addresses through the URL, without starting afresh",
    () =>
      Effect.gen(function*() {
        const { fleet, name, old } = yield* behindName
        yield* Clusters.kill(old)
        const members = yield* restore(old)
        name.retarget(members[0]!.port)
        yield* assertUnited(fleet, members)
      })
  )
})
