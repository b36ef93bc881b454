/** G27, R77 (longer leases): a job that blocks its process for longer than its lease still ends. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Dlock } from "../../../src/index.js"
import { blocker } from "../../support/blocker.js"
import { test } from "../../support/virtualProcesses.js"

/** Records the lease of each run, in seconds. */
const recording = (dlock: Dlock.Service) => {
  const leases: Array<number> = []
  const record = Effect.map(Effect.orDie(dlock.inspect("id", "flight")), ({ leader }) => {
    leases.push(Math.round(Duration.toSeconds(leader!.remaining)))
    assert.isBelow(leases.length, 10, "The job runs again and again")
  })
  return { leases, record }
}

const around = <A>(step: Effect.Effect<A>, beforeMillis = 4_000) =>
  Effect.sleep(beforeMillis).pipe(Effect.andThen(step), Effect.andThen(Effect.sleep(50)), Effect.as("pdf"))

for (const [seconds, expected] of [[11, [10, 20]], [45, [10, 20, 40, 80]]] as const) {
  for (const beforeMillis of [0, 4_000]) {
    test(
      `G27, R77: A step of ${seconds} s after ${beforeMillis} ms doubles the lease until it fits`,
      (start, timeline) =>
        Effect.gen(function*() {
          const lines: Array<string> = []
          const { dlock } = yield* TestEdition.loggedTo(({ message }) => lines.push(String(message)))(start())
          const { leases, record } = recording(dlock)
          const job = Effect.andThen(record, around(blocker(timeline)(seconds), beforeMillis))
          assert.strictEqual(yield* dlock.fanout("id", job), "pdf")
          assert.deepStrictEqual(leases, [...expected])
          assert.match(lines[0]!, /lost its lease.*set `ttl` to twice the longest synchronous step/)
          assert.match(
            lines[0]!,
            /follow each other, let timers run .* ten times .* concurrent jobs, add up one step of each$/
          )

          yield* dlock.fanout("id", record)
          assert.strictEqual(leases.at(-1), 10)
        })
    )
  }
}

test(
  "R77: A `push` that has blocked its process leads again with a longer lease",
  (start, timeline) =>
    Effect.gen(function*() {
      const { dlock } = yield* TestEdition.silent(start())
      const { leases, record } = recording(dlock)
      yield* dlock.push("id", () => Effect.void)
      yield* Effect.all([record, around(blocker(timeline)(11)), record])
      assert.deepStrictEqual(leases, [10, 20])
    })
)

test("R77: An outage is no reason for a longer lease", (start) =>
  Effect.gen(function*() {
    const [{ cut, dlock, heal }, other] = [yield* TestEdition.silent(start()), yield* start()]
    const { leases, record } = recording(other.dlock)
    const first = Effect.andThen(cut, Effect.ensuring(Effect.sleep("1 minute"), heal))
    yield* dlock.fanout("id", Effect.andThen(record, Effect.suspend(() => leases.length === 1 ? first : Effect.void)))
    assert.deepStrictEqual(leases, [10, 10])
  }))

test("R77: Nor is a run that no caller waits for", (start, timeline) =>
  Effect.gen(function*() {
    const { dlock } = yield* TestEdition.silent(start())
    const { leases, record } = recording(dlock)
    const job = Effect.andThen(record, around(blocker(timeline)(11)))
    yield* Effect.timeoutOption(dlock.fanout("id", job, { linger: "40 seconds" }), 100)
    yield* Effect.sleep("1 minute")
    assert.deepStrictEqual(leases, [10, 10, 10])
  }))

test(
  "G97, R77: `maxRun` fails a job that blocks for longer than it and its lease",
  (start, timeline) =>
    Effect.gen(function*() {
      const { dlock } = yield* TestEdition.silent(start())
      const job = Effect.andThen(recording(dlock).record, around(blocker(timeline)(25)))
      const call = yield* Effect.forkScoped(Effect.flip(dlock.fanout("id", job, { maxRun: "10 seconds" })))
      assert.include(yield* Fiber.join(call), { _tag: "FanoutError", reason: "Interrupted" })
    })
)
