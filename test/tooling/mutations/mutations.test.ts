import { assert, describe, it } from "@effect/vitest"
import { problemsOf } from "./check.js"
import { mutations } from "./mutations.js"

/** A replacement, and what the check says about it. Nothing, if it accepts it. */
type Example = readonly [replace: string, problem?: RegExp]

const luaFile = "src/internal/redis/lua/flights/readCached.lua"

const assertVerdicts = (find: string, examples: ReadonlyArray<Example>, file = luaFile): void => {
  const problems = problemsOf(examples.map(([replace], i) => ({ name: String(i), rule: "", file, find, replace })))
  for (const [i, [replace, expected = /^$/]] of examples.entries()) {
    assert.match(problems.filter((problem) => problem.startsWith(`${i},`)).join(), expected, replace)
  }
}

describe("the mutations", () => {
  it("Each mutation finds its text exactly once in the sources, and compiles", () => {
    assert.deepStrictEqual(problemsOf(mutations), [])
  })

  it("One whose text is missing, ambiguous or unchanged is rejected", () => {
    assertVerdicts("no such text", [["", /occurs 0 times/]])
    assertVerdicts("return", [["", /occurs [1-9]\d* times/]])
    assertVerdicts("return function(", [["return function(", /changes nothing/]])
  })

  it("Lua that does not parse, uses an undefined variable or fails the generator is rejected", () => {
    assertVerdicts("local cache = readCache(flight)", [
      ["local cache = readCache(flight", /'\)' expected/],
      ["local cache = readCache(plane)", /plane is not defined/],
      ["cache = readCache(flight)", /cache is not defined/],
      ["local cache, unused = nil, tostring(now)"]
    ])
    assertVerdicts("return function(", [["return function(extra, ", /the contract has the parameters/]])
  })

  it("TypeScript that does not parse is rejected", () => {
    const examples: ReadonlyArray<Example> = [["export class {{", /Transform failed/], ["class LongerLeases {"]]
    assertVerdicts("export class LongerLeases {", examples, "src/internal/flight/longerLeases.ts")
  })
})
