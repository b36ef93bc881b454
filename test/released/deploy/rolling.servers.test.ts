/** Processes of the previous release and of the present version share a Redis during an upgrade and a rollback. */
import { assert, beforeAll } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { fileURLToPath, pathToFileURL } from "node:url"
import { inject } from "vitest"
import { bundle, libraryAt, withEffect } from "../../support/bundle.js"
import { is, patience, redis, test, untilEnough, untilOnlyFences, workerOf } from "../../support/faults.js"
import type { LockEvent } from "../../support/history.js"
import { checkFencing, checkMutualExclusion } from "../../support/history.js"
import { until } from "../../support/until.js"
import type { Worker } from "../../support/workers.js"
import { previousIndex } from "../previous.js"
import { limits } from "./limits.js"

type Version = "released" | "present"

interface Deployed {
  readonly version: Version
  readonly worker: Worker
}

const both = ["released", "present"] as const

const otherOf = { released: "present", present: "released" } as const

const processes = 3

const locks = ["lock", "one", "two", "single", "order"]
const flights = ["flight", "kept", "push"]
const keys = [...locks, ...flights, ...Object.keys(limits)]

const folderOf = (name: string) => new URL(`${name}/`, pathToFileURL(inject("faultWorker")))

/** Both versions run from their packages. */
beforeAll(async () => {
  const build = (version: Version, index: URL) =>
    bundle(new URL("worker.ts", import.meta.url), folderOf(version), "4", libraryAt(index), withEffect("4"))
  await build("present", new URL("../../../dist/effect4/needs-effect-4/index.js", import.meta.url))
  await build("released", previousIndex())
})

const workerFile = (version: Version) => fileURLToPath(new URL("worker.js", folderOf(version)))

const eventsOf = ({ worker }: Deployed): ReadonlyArray<LockEvent> =>
  worker.messages.filter(is("enter")).concat(
    worker.messages.filter(is("leave"))
  ) as ReadonlyArray<LockEvent>

/** The keys that a process has held at least once. */
const hadBy = (deployed: Deployed) => new Set(eventsOf(deployed).map(({ key }) => key))

const rollingDeploy = () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const all: Array<Deployed> = []
    const start = (version: Version) =>
      Effect.map(workerOf("", { url, version, other: otherOf[version] }, workerFile(version)), (worker) => {
        const deployed = { version, worker }
        all.push(deployed)
        return deployed
      })
    const stop = ({ worker }: Deployed) =>
      Effect.promise(async () => {
        worker.send("stop")
        assert.deepStrictEqual((await worker.next(is("closed"))).errors, [])
      })

    const deploy = (version: Version) => Effect.replicateEffect(start(version), processes, { concurrency: "unbounded" })
    /** Counts, for each key and version, how often it received a lock or an outcome from the other version. */
    const fromTheOther = () => {
      const versions = new Map(all.map(({ version, worker }) => [`${worker.pid}`, version]))
      const entered = all.flatMap(eventsOf).filter(({ type }) => type === "enter").sort((a, b) => a.fence - b.fence)
      const got = all.flatMap(({ version, worker }) =>
        worker.messages.filter(is("got")).map(({ by, id }: any) => ({ version, id, by: versions.get(by) }))
      )
      return both.flatMap((version) => [
        ...locks.map((key) => {
          const turns = entered.filter((event) => event.key === key).map(({ process }) => versions.get(process))
          const count = turns.filter((one, i) => one === version && i > 0 && turns[i - 1] !== version).length
          return { key, version, count }
        }),
        ...flights.map((key) => ({
          ...{ key, version },
          count: got.filter(({ by, id, version: own }) => id === key && own === version && by !== version).length
        })),
        {
          ...{ key: "a request to release", version },
          count: all.filter((one) => one.version === version).flatMap(({ worker }) => worker.messages)
            .filter((message: any) => message.type === "asked" && message.reason === "Revoked").length
        }
      ])
    }

    const untilEachHadAll = (deployed: ReadonlyArray<Deployed>) =>
      until(() => deployed.every((one) => keys.every((key) => hadBy(one).has(key))))

    // As in an upgrade, the release writes every key first.
    let running = yield* Effect.tap(deploy("released"), untilEachHadAll)
    for (const version of ["present", "released"] as const) {
      const next = yield* Effect.tap(deploy(version), untilEachHadAll)
      if (version === "released") yield* untilEnough(0, () => fromTheOther().every(({ count }) => count > 0))
      yield* Effect.forEach(running, stop)
      running = next
    }
    yield* Effect.forEach(running, stop, { concurrency: "unbounded" })
    yield* untilOnlyFences(url, 10_000)

    const events = all.flatMap(eventsOf)
    for (const key of keys) {
      const own = events.filter((event) => event.key === key)
      assert.deepStrictEqual(checkMutualExclusion(own, limits[key]), [])
      if (locks.includes(key)) assert.deepStrictEqual(checkFencing(own), [])
    }

    for (const { count, key, version } of fromTheOther()) {
      assert.isAbove(count, 0, `${key}, ${version}`)
    }
  })

test(
  "a rolling deploy and back: no hold overlaps, no fence goes down and no call fails",
  rollingDeploy,
  2 * patience + 120_000
)
