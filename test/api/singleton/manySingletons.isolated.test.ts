/** What a process keeps when its singletons have many keys. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { Dlock } from "../../../src/index.js"
import { makeUnavailableKeys, unavailableMax } from "../../../src/internal/lease/unavailableKeys.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { collectGarbage } from "../../support/garbage.js"

it.effect("The first 100 keys get a success metric, and one warning names the next key", () =>
  Effect.gen(function*() {
    const lines: Array<string> = []
    const keys = Array.from({ length: 103 }, (_, i) => `job:${i}`)
    yield* Effect.forEach(keys, (key) => Dlock.singleton(key, Effect.void)).pipe(
      TestEdition.loggedTo(({ message }) => lines.push(String(message)))
    )
    const series = yield* TestEdition.metrics
    const measured = keys.filter((key) => series.has(`dlock_singleton_success_timestamp_seconds ${key}`))
    assert.deepStrictEqual(measured, keys.slice(0, 100))
    assert.lengthOf(lines, 1)
    assert.include(lines[0], "no success metric: \"job:100\"")
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("Each reserved key is settled at its own end, and only the oldest are forgotten", () =>
  Effect.gen(function*() {
    const freed: Array<string> = []
    const unavailable = yield* makeUnavailableKeys((key: string) => freed.push(key))
    unavailable.add("oldest", 10)
    for (let i = 2; i < unavailableMax; i++) unavailable.add("long", 60_000)
    unavailable.add("second", 200)
    unavailable.add("first", 100)
    yield* TestClock.adjust(199)
    assert.deepStrictEqual(freed, ["first"])
    yield* TestClock.adjust(1)
    assert.deepStrictEqual(freed, ["first", "second"])
  }))

it.live("The heap stops growing with the number of keys under `hold`", () =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const dlock = yield* Assembly.make(yield* server.connect("process"), {})
    let keys = 0
    const throttle = Effect.suspend(() => dlock.singleton(`user:${keys++}`, Effect.void, { wait: 0, hold: "1 hour" }))
    const heapAfter = (times: number) =>
      Effect.map(Effect.repeat(throttle, { times }), () => {
        // The server's memory would be in Redis.
        server.locks.clear()
        collectGarbage()
        return process.memoryUsage().heapUsed
      })
    const full = yield* heapAfter(unavailableMax)
    assert.isBelow(((yield* heapAfter(4_000)) - full) / 4_000, 100, "bytes for each further key")
  }), 60_000)
