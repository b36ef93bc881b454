/** A store that grants a free lock for less than its ttl, as Redis does out of the queue. */
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"

it.live("R14: A lock without renewal or with a long ttl lasts for its whole ttl, even if the store has granted less", () =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const store = yield* server.connect("inbox")
    const dlock = yield* Assembly.make({
      ...store,
      acquire: (request) => store.acquire({ ...request, ttlMillis: 2_000 })
    }, { ttl: "20 seconds" })
    const lock = yield* dlock.once("k", { renew: false })
    assert.isAbove(Duration.toMillis(yield* lock.remaining), 15_000)
    const renewed = yield* dlock.once("l")
    assert.isAbove(Duration.toMillis(yield* renewed.remaining), 15_000)
  }))
