/** A short round of `npm run soak -- --beside`. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { test } from "../../support/faults.js"
import { runRound } from "./round.js"

const enough = { faults: 10, acquisitions: 100, answers: 100 }

test("Every guarantee holds while half of the processes run the last release", () =>
  Effect.gen(function*() {
    const beside = true
    const round = yield* runRound({ topology: "single", beside, seed: 1, millis: 7_000, processes: 4, enough })
    assert.deepStrictEqual(round.violations, [])
    assert.isAbove(round.counts["acquisitions"]!, enough.acquisitions)
  }), 150_000)
