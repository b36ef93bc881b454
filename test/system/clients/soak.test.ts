/**
 * A short round of the soak on each client: its processes contend for everything while all kinds of faults occur.
 * `CLIENT="node-redis 6" npm run soak -- --minutes 30` is the long one.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { test } from "../../support/faults.js"
import { runRound } from "../soak/round.js"

const enough = { faults: 10, acquisitions: 100, answers: 100 }

for (const name of ["node-redis 6", "Effect's service"]) {
  test(`G1: every guarantee holds under faults on ${name}`, () =>
    Effect.gen(function*() {
      const options = { clients: [name], seed: 1, millis: 7_000, processes: 2, enough }
      const { counts, faults, violations } = yield* runRound({ topology: "single", ...options })
      assert.deepStrictEqual(violations, [])
      assert.isAtLeast(faults.length, enough.faults)
      assert.isAbove(counts["acquisitions"]!, enough.acquisitions)
      assert.isAbove(counts["fanout answers"]!, enough.answers)
    }), 150_000)
}
