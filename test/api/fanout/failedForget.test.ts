/** G92, R92 (repeated forgets): what a `forget` does after it has failed. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { test } from "../../support/virtualProcesses.js"

type Start = Parameters<Parameters<typeof test>[1]>[0]

const keep = "1 day"

/** One process forgets the id while it is cut off, and another one reads it. */
const setUp = (start: Start) =>
  Effect.gen(function*() {
    const { cut, dlock: writer, heal } = yield* start()
    const { dlock: reader } = yield* start()
    const failToForget = Effect.all([Effect.sleep(10), cut, Effect.flip(writer.forget("id")), Effect.sleep(10)])
    const read = (result: string, millis = 0) => reader.fanout("id", Effect.as(Effect.sleep(millis), result), { keep })
    return { failToForget, read, endOutage: Effect.andThen(heal, Effect.sleep(2_100)) }
  })

test("R92: The old result is gone soon after an outage of an hour", (start) =>
  Effect.gen(function*() {
    const { endOutage, failToForget, read } = yield* setUp(start)
    yield* Effect.all([read("old"), failToForget, Effect.sleep("1 hour")])
    assert.strictEqual(yield* read("new"), "old")
    yield* endOutage
    assert.strictEqual(yield* read("new"), "new")
  }))

for (const [when, millis] of [["has ended before", 1_000], ["still runs at", 60_000]] as const) {
  test(`R92: A run from before the call that ${when} the repeat does not stay cached`, (start) =>
    Effect.gen(function*() {
      const { endOutage, failToForget, read } = yield* setUp(start)
      const run = yield* Effect.forkScoped(read("old", millis))
      yield* Effect.all([failToForget, Effect.sleep(5_000), endOutage, Fiber.join(run)])
      assert.strictEqual(yield* read("new"), "new")
    }))

  test(`R92: A run from after the call that ${when} the repeat is spared`, (start) =>
    Effect.gen(function*() {
      const { endOutage, failToForget, read } = yield* setUp(start)
      yield* failToForget
      const run = yield* Effect.forkScoped(read("charged", millis))
      yield* Effect.all([Effect.sleep(5_000), endOutage, Fiber.join(run)])
      assert.strictEqual(yield* read("charged again"), "charged")
    }))
}
