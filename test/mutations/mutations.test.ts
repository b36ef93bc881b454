import { assert, describe, it } from "@effect/vitest"
import { problemsOf } from "./check.js"
import { mutations } from "./mutations.js"

/** A replacement, and what the check says about it. Nothing, if it accepts it. */
type Example = readonly [replace: string, problem?: RegExp]

const assertVerdicts = (file: string, find: string, examples: ReadonlyArray<Example>): void => {
  const problems = problemsOf(examples.map(([replace], i) => ({ name: String(i), rule: "", file, find, replace })))
  for (const [i, [replace, expected = /^$/]] of examples.entries()) {
    assert.match(problems.filter((problem) => problem.startsWith(`${i},`)).join(), expected, replace)
  }
}

describe("the mutations", () => {
  it("Each mutation finds its text exactly once in the sources, and compiles", () => {
    assert.deepStrictEqual(problemsOf(mutations), [])
  }, 300_000)

  it("One whose text is missing, ambiguous or unchanged is rejected", () => {
    assertVerdicts("src/internal/runtime/tokens.ts", "no such text", [["", /occurs 0 times/]])
    assertVerdicts("src/internal/runtime/tokens.ts", "const", [["let", /occurs [1-9]\d* times/]])
    assertVerdicts("src/internal/runtime/tokens.ts", "startsWith", [["startsWith", /changes nothing/]])
  })

  it("TypeScript that does not compile is rejected, but unused names and dead code are not", () =>
    assertVerdicts("src/internal/runtime/tokens.ts", "token.startsWith(prefix)", [
      ["token.startsWith(prefix", /',' expected/],
      ["token === mark", /Cannot find name 'mark'/],
      ["token.beginsWith(prefix)", /'beginsWith' does not exist/],
      ["token.startsWith()", /Expected 1-2 arguments/],
      ["token.startsWith(1)", /not assignable/],
      ["{ const unused = 1; return true; return false }"]
    ]))

  it("Lua that does not parse, uses an undefined variable or fails the generator is rejected", () => {
    const file = "src/internal/redis/lua/readCached.lua"
    assertVerdicts(file, "local cache = readCache(flight)", [
      ["local cache = readCache(flight", /'\)' expected/],
      ["local cache = readCache(plane)", /plane is not defined/],
      ["cache = readCache(flight)", /cache is not defined/],
      ["local cache, unused = nil, tostring(now)"]
    ])
    assertVerdicts(file, "return function(", [["return function(extra, ", /the contract has the parameters/]])
  })
})
