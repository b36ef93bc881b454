/** R93 (pauses) on each client. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Dlock, Singleton } from "../../../src/index.js"
import { dueTick } from "../../support/dueTick.js"
import { redis, test } from "../../support/faults.js"
import { drivers } from "./drivers.js"

describe.concurrent.each(drivers)("$name", ({ connect }) => {
  test("R93: A pause is listed until `resume` ends it", () =>
    Effect.gen(function*() {
      const server = yield* redis
      yield* dueTick(server, "k")
      yield* Effect.gen(function*() {
        const paused = yield* Singleton.pause("k", "1 hour")
        assert.instanceOf(paused.pausedUntil, Date)
        assert.deepStrictEqual(yield* Singleton.listCrons, [paused])
        assert.isTrue(yield* Singleton.resume("k"))
        assert.isFalse(yield* Singleton.resume("k"))
      }).pipe(Effect.provideService(Dlock.Dlock, yield* connect(server.url)))
    }))
})
