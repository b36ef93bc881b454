/** Flights, while leaders are killed and subscribers lose their connections. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { atMost, clientOf, is, patience, redis, slack, soakMillis, test, workerOf } from "../../support/faults.js"
import { until } from "../../support/until.js"
import type { Worker } from "../../support/workers.js"
import { monotonicMicros } from "../../support/workers.js"

const ttl = 1_200
const jobMillis = 50
const processes = 4
const options = { key: "k", count: 20, ttl, commandTimeout: 3 * ttl, jobMillis }

interface Process {
  readonly worker: Worker
  diedAt: number | undefined
}

interface Run {
  readonly name: string
  readonly begun: number
  /** The time at which the job ended or its process died. */
  readonly ended: number
  /** The time at which a caller in the same process received the outcome. Redis knows of the end by then. */
  readonly reported: number | undefined
}

const runsOf = ({ diedAt = Infinity, worker }: Process): ReadonlyArray<Run> => {
  /** The first time for each name. */
  const timesOf = (type: string) =>
    new Map(worker.messages.filter(is(type)).map(({ at, name }: any) => [name, at] as const).reverse())
  const [ends, answers] = [timesOf("ended"), timesOf("answered")]
  return worker.messages.filter(is("began")).map(({ at, name }: any) => ({
    name,
    begun: at,
    ended: ends.get(name) ?? diedAt,
    reported: answers.get(name)
  }))
}

const millis = soakMillis(6)

/** The minimum number of answers. */
const enough = millis / 10

test(
  "G18, G19: Callers get a fresh outcome in time and no two runs overlap while leaders are killed",
  () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const admin = yield* clientOf(url)
      const start = Effect.map(
        workerOf("askOn", { url, ...options }),
        (worker): Process => ({ worker, diedAt: undefined })
      )
      const all = yield* Effect.forEach([1, 2, 3, 4], () => start, { concurrency: processes })
      const endsAt = performance.now() + millis
      const answersOf = ({ worker }: Process) => worker.messages.filter(is("answered"))
      const isEnough = () => all.flatMap(answersOf).length > enough
      while (performance.now() < endsAt || (!isEnough() && performance.now() < endsAt + patience)) {
        yield* Effect.sleep(1_000)
        // Kills the latest leader, which most likely still leads or is about to lead again.
        const living = all.filter(({ diedAt }) => diedAt === undefined)
        const latest = (process: Process) => Math.max(0, ...runsOf(process).map(({ begun }) => begun))
        const leader = living.reduce((a, b) => latest(a) >= latest(b) ? a : b)
        leader.diedAt = monotonicMicros()
        yield* Effect.promise(() => leader.worker.kill())
        all.push(yield* start)
        yield* Effect.promise(() => admin.client("KILL", "TYPE", "PUBSUB"))
        // The bound is for one dead leader. A round takes about one ttl, so the next kill would often hit its successor.
        yield* until(() => all.flatMap(runsOf).some(({ begun, reported }) => begun > leader.diedAt! && reported))
      }
      // Gives the callers that are already waiting time to get their answer.
      const asked = monotonicMicros()
      const bound = ttl + 1_000 + jobMillis
      yield* Effect.sleep(bound + slack)

      const runs = all.flatMap(runsOf).sort((a, b) => a.begun - b.begun)
      const byName = new Map(runs.map((run) => [run.name, run]))
      const meeting = runs.filter((run, i) => i > 0 && run.begun < runs[i - 1]!.ended)
      assert.deepStrictEqual(meeting, [])
      const answers: ReadonlyArray<any> = all.flatMap(answersOf)
      const failed = answers.filter(({ told }) => told !== "success")
      assert.deepStrictEqual(failed.filter(({ told }) => told !== "BackendError" && told !== "FanoutError"), [])
      // Other processes can join a flight until Redis has run its finish, usually just after the job ends.
      const closed = (name: string) => {
        const { ended, reported = ended } = byName.get(name)!
        return Math.max(ended + 1_000 * slack, reported)
      }
      const stale = answers.filter(({ askedAt, name, told }) => told === "success" && closed(name) < askedAt)
      assert.deepStrictEqual(stale, [])
      // Every caller in a living process has received an answer since then.
      for (const process of all.filter(({ diedAt }) => diedAt === undefined)) {
        const last = answersOf(process).filter(({ at }: any) => at >= asked)
        assert.isAtLeast(last.length, options.count)
      }
      atMost(
        "flights: longest wait",
        Math.max(...answers.map(({ askedAt, at }) => at - askedAt)) / 1_000,
        bound + slack
      )
      assert.isAbove(answers.length, enough)
    }),
  millis + patience + 60_000
)
