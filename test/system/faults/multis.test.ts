/** Several processes acquire overlapping sets of keys. Some calls are interrupted at a random point. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import {
  atMost,
  is,
  nothingUnhandled,
  patience,
  redis,
  slack,
  soakMillis,
  test,
  untilEnough,
  untilOnlyFences,
  workerOf
} from "../../support/faults.js"
import type { LockEvent } from "../../support/history.js"
import { checkMutualExclusion } from "../../support/history.js"
import type { CallMessage } from "./contending.js"

const processes = ["a", "b", "c", "d"]

/** No process dies here, so no lease expires. */
const ttl = 3_000
const options = { key: "k", count: 4, ttl, commandTimeout: ttl }

/** A deadlock would last forever, because every waiter renews the keys that it holds. */
const longestWait = 5_000

type Call = CallMessage & { readonly id: string; readonly process: string }

const historyOf = ({ enteredAt, id, keys, leftAt, process }: Call): ReadonlyArray<LockEvent> =>
  enteredAt === undefined || leftAt === undefined ? [] : keys.flatMap((key): ReadonlyArray<LockEvent> => [
    { type: "enter", key, process, token: id, fence: 0, at: enteredAt },
    { type: "leave", key, process, token: id, fence: 0, at: leftAt }
  ])

const most = (values: ReadonlyArray<number>): number => values.reduce((a, b) => Math.max(a, b), 0) / 1_000

const millis = soakMillis(6)

const enough = { done: millis / 50, interrupted: millis / 200 }

test(
  "G5, G15: Calls on 2 to 4 of 6 keys from 4 processes never overlap on a key, and never deadlock",
  () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { url } = yield* redis
      const workers = yield* Effect.forEach(processes, () => workerOf("keys", { url, ...options }), { concurrency: 4 })
      // Each worker started as soon as it was ready.
      yield* untilEnough(millis, () => {
        const settled = workers.flatMap(({ messages }) => messages.filter(is("settled")) as ReadonlyArray<CallMessage>)
        const isEnough = (outcome: string, count: number) =>
          settled.filter(({ told }) => told === outcome).length > count
        return isEnough("success", enough.done) && isEnough("interrupted", enough.interrupted)
      })
      for (const worker of workers) worker.send("stop")
      for (const worker of workers) yield* Effect.promise(() => worker.next(is("closed"), 3 * longestWait))
      atMost("multis: only fence keys left after the last has closed", yield* untilOnlyFences(url), slack)

      const calls = workers.flatMap(({ messages }, i) =>
        (messages.filter(is("settled")) as ReadonlyArray<CallMessage>).map((call, turn): Call => ({
          ...call,
          process: processes[i]!,
          id: String(turn)
        }))
      )
      assert.deepStrictEqual(checkMutualExclusion(calls.flatMap(historyOf)), [])
      const done = calls.filter(({ told }) => told === "success")
      const interrupted = calls.filter(({ told }) => told === "interrupted")
      assert.deepStrictEqual(calls.filter(({ told }) => told !== "success" && told !== "interrupted"), [])
      assert.deepStrictEqual(interrupted.filter(({ interruptedAt }) => interruptedAt === undefined), [])
      atMost("multis: longest wait", most(done.map(({ askedAt, enteredAt }) => enteredAt! - askedAt)), longestWait)
      atMost(
        "multis: longest interruption",
        most(interrupted.map(({ at, interruptedAt }) => at - interruptedAt!)),
        1_000
      )
      assert.isAbove(done.length, enough.done)
      assert.isAbove(interrupted.length, enough.interrupted)
    }),
  millis + patience + 60_000
)
