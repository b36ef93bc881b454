/** A short round of the soak. `npm run soak -- --minutes 30` is the long one. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { runRound } from "../soak/round.js"
import { note, test } from "./support.js"

const seed = Number(process.env["SOAK_SEED"] ?? 1)

const enough = { faults: 10, acquisitions: 100, answers: 100 }

test(
  "G1: Every guarantee holds while processes contend for everything under all kinds of faults",
  () =>
    Effect.gen(function*() {
      const options = { seed, millis: 7_000, processes: 3, enough }
      const { counts, faults, longest, violations } = yield* runRound(options)
      assert.deepStrictEqual(violations, [], `seed ${seed}`)
      for (const [what, value] of Object.entries({ ...counts, ...longest })) note(`soak: ${what}`, value)
      note("soak: faults", faults.length)
      assert.isAtLeast(faults.length, enough.faults)
      assert.isAbove(counts["acquisitions"]!, enough.acquisitions)
      assert.isAbove(counts["fanout answers"]!, enough.answers)
    }),
  150_000
)
