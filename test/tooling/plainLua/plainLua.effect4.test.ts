/** Runs only in the project `plain-lua`. Both editions have the same scripts, so one of them is enough. */
import { assert, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import { report, run } from "../../simulation/simulation.js"

it("This project runs the scripts as they are written, and leaves the shipped ones optimised", () => {
  const shipped = fs.readFileSync(new URL("../../../src/internal/redis/lua/generated.ts", import.meta.url), "utf8")
  for (const written of ["local HOUR =", "isPlainAcquire(acquireTerms)", "readLeaveTerms(at + 3)", "leaveTerms.size"]) {
    assert.include(Lua.run.lua, written)
    assert.notInclude(shipped, written)
  }
})

const seeds = Array.from({ length: 8 }, (_, i) => i + 1)

it.each(seeds)("A simulated world keeps every invariant on scripts without optimisations: seed %i", (seed) => {
  const outcome = run(seed)
  if (outcome.violation) assert.fail(report(outcome))
})
