/** Processes of the editions for Effect 4 and Effect 3 on one Redis: one protocol, one set of keys and messages. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { inject } from "vitest"
import { commandTimeout, is, patience, redis, soakMillis, test, untilEnough, workerOf } from "../../support/faults.js"
import { until } from "../../support/until.js"
import type { Heard } from "../soak/record.js"
import { answersOf, runsOf, turnsOf } from "../soak/record.js"
import { heardOf, judged } from "./judged.js"
import { encodedAlike, kindsCount } from "./outcomes.js"
import { followersOf, upstream } from "./upstream.js"

const files = () => ({ "Effect 4": inject("faultWorker"), "Effect 3": inject("faultWorker3") })

const editionOf = ({ name }: Heard) => name.split(",")[0]

/** Counts the locks that passed from one edition to the other, and the outcomes that one received from the other. */
const between = (processes: ReadonlyArray<Heard>) => {
  const turns = processes.flatMap((process) =>
    turnsOf(process).flatMap(({ asked, entered }) =>
      asked.what === "lock"
        ? (entered?.fences ?? []).map(([key, fence]) => ({ key, fence, edition: editionOf(process) }))
        : []
    )
  ).sort((a, b) => a.key < b.key ? -1 : a.key > b.key ? 1 : a.fence - b.fence)
  const runs = new Map(processes.flatMap((process) => runsOf(process).map(({ name }) => [name, editionOf(process)])))
  return {
    passedOn:
      turns.filter(({ edition, key }, i) => turns[i + 1]?.key === key && turns[i + 1]?.edition !== edition).length,
    shared:
      processes.flatMap((process) =>
        answersOf(process).filter(({ name }) => name !== undefined && runs.get(name) !== editionOf(process))
      ).length
  }
}

const millis = soakMillis(4)

test(
  "Processes on Effect 3 and Effect 4 contend for the same locks, hand them over and share flights",
  () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const options = { url, key: "all", count: 3, jobMillis: 30 }
      const each = Object.entries(files()).flatMap(([edition, file]) => [[edition, file], [edition, file]] as const)
      const workers = yield* Effect.forEach(each, ([, file]) => workerOf("all", options, file), {
        concurrency: "unbounded"
      })
      const contention = {
        workers,
        nameOf: (i: number) => `${each[i]![0]}, worker ${i}`,
        url,
        commandTimeout,
        losses: []
      }
      yield* untilEnough(millis, () => {
        const { passedOn, shared } = between(heardOf(contention))
        return passedOn > 10 && shared > 10
      })
      const { processes } = yield* judged(contention)
      const { passedOn, shared } = between(processes)
      assert.isAbove(passedOn, 10)
      assert.isAbove(shared, 10)
    }),
  millis + patience + 30_000
)

for (const leader of ["Effect 4", "Effect 3"] as const) {
  test(`The other edition shares the response to an HTTP request that ${leader} sends`, () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { answer, asked, url: key } = yield* upstream
      const follower = leader === "Effect 4" ? "Effect 3" : "Effect 4"
      const workers = yield* Effect.forEach(
        [leader, follower] as const,
        (edition) => workerOf("request", { url, key, count: 5 }, files()[edition])
      )
      workers[0]!.send("ask")
      yield* until(asked, (count) => count === 1)
      workers[1]!.send("ask")
      yield* until(yield* followersOf(url), (count) => count === 1)
      answer()
      const got = yield* Effect.promise(() => Promise.all(workers.map((worker) => worker.next(is("got")))))
      assert.deepStrictEqual(got.map(({ bodies, count }) => [count, bodies]), got.map(() => [5, ["answer 1"]]))
      assert.strictEqual(asked(), 1)
    }))

  test(`The other edition receives every kind of outcome from a leader on ${leader}`, () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const follower = leader === "Effect 4" ? "Effect 3" : "Effect 4"
      const [leads, follows] = yield* Effect.forEach(
        [leader, follower] as const,
        (edition) => workerOf("outcomes", { url, key: "k" }, files()[edition])
      )
      leads!.send("ask")
      yield* until(() => leads!.messages.filter(is("ran")).length === kindsCount)
      follows!.send("ask")
      const [its, theirs] = yield* Effect.promise(() => Promise.all([leads!.next(is("got")), follows!.next(is("got"))]))
      assert.deepStrictEqual(follows!.messages.filter(is("ran")), [])
      assert.lengthOf(its.all, kindsCount)
      assert.deepStrictEqual(theirs.all, its.all)
      assert.deepInclude(its.all, ["sold", "failure", {
        class: "Sold",
        _tag: "Sold",
        left: 2,
        at: "Date 1970-01-02T00:00:00.000Z"
      }])
      assert.deepInclude(its.all, ["ticket", "success", {
        seat: 7,
        at: "Date 1970-01-02T00:00:00.000Z",
        tags: "Set a,b",
        ...encodedAlike
      }])
    }))
}
