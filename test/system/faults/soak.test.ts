/** A short round of the soak on each topology. `npm run soak -- --minutes 30` is the long one. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { test } from "../../support/faults.js"
import { runRound } from "../soak/round.js"

const seed = Number(process.env["SOAK_SEED"] ?? 1)

const enough = { faults: 10, acquisitions: 100, answers: 100 }

for (const topology of ["single", "sentinel", "cluster"] as const) {
  test(
    `G1: Every guarantee holds while processes contend for everything under all kinds of faults (${topology})`,
    () =>
      Effect.gen(function*() {
        const options = { topology, clients: ["ioredis 5", "ioredis 6"], seed, millis: 7_000, processes: 3, enough }
        const { counts, faults, violations } = yield* runRound(options)
        assert.deepStrictEqual(violations, [], `seed ${seed}`)
        assert.isAtLeast(faults.length, enough.faults)
        assert.isAbove(counts["acquisitions"]!, enough.acquisitions)
        assert.isAbove(counts["fanout answers"]!, enough.answers)
      }),
    150_000
  )
}
