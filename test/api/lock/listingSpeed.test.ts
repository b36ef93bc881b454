/** How many round trips in a row a listing takes. */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import * as Assembly from "../../../src/internal/service.js"
import { runForkedFibers } from "../../support/until.js"
import { wrapStore } from "../../support/wrapStore.js"

it.effect("`list` scans on while it inspects, and lists a key once although the scan repeats it", () =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const holder = yield* Assembly.make(yield* server.connect("holder"), { ttl: "1 hour" })
    const keys = ["0", "1", "2", "3", "4"]
    for (const key of keys) yield* holder.once(key)

    const roundTrip = 60
    const names: Stores["names"] = (from) => {
      const step = Number(from)
      const found = keys.slice(Math.max(0, step - 1), step + 1).map((key) => ({ kind: "lock" as const, key }))
      return Effect.as(Effect.sleep(roundTrip), { names: found, next: step < 4 ? String(step + 1) : undefined })
    }
    const distant = wrapStore(yield* server.connect("lister"), Effect.delay(roundTrip))
    const lister = yield* Assembly.make({ ...distant, names }, {})
    const listing = yield* Effect.forkChild(Effect.all([Stream.runCollect(lister.list()), Clock.currentTimeMillis]))
    for (let trip = 0; trip < 10; trip++) yield* Effect.andThen(runForkedFibers, TestClock.adjust(roundTrip))

    const [listed, millis] = yield* Fiber.join(listing)
    assert.deepStrictEqual([Array.from(listed, ({ key }) => key), millis], [keys, 6 * roundTrip])
  }).pipe(Effect.scoped))
