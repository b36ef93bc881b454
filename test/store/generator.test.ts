/** What scripts/lua does to the sources, on small scripts that run in Lua. */
import { assert, it, onTestFinished } from "@effect/vitest"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { readSources } from "../../scripts/lua/contract.mjs"
import { piecesOf } from "../../scripts/lua/syntax.mjs"
import { Redis } from "../support/lua/redis.js"

const server = new URL("../../src/internal/redis/lua/server.lua", import.meta.url)

/** The text of a script with this body, beside server.lua and these shared definitions. */
const compile = (shared: string, body: string): string => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "lua-"))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  fs.copyFileSync(server, path.join(folder, "server.lua"))
  fs.writeFileSync(path.join(folder, "script.lua"), `${shared}\n---@return string\nreturn function()\n${body}\nend\n`)
  return readSources(folder).scripts.flatMap(({ first, parts }) => [...first, ...parts])
    .flatMap(piecesOf).map(({ lua }) => lua).join("\n")
}

const run = (lua: string, ...args: ReadonlyArray<string>) =>
  new Redis({ micros: () => 1.7e15 }).call("EVAL", lua, "0", ...args)

it("An inlined operation keeps its precedence, and an argument with an effect is evaluated once", () => {
  const shared = "function double(x) return x + x end\ncalls = 0\nfunction count() calls = calls + 1 return calls end"
  assert.notInclude(compile(shared, "local y = 2 return double(y)"), "function double")
  assert.deepStrictEqual(run(compile(shared, "local y = 2 return { 3 * double(y), double(count()), calls }")), [
    12,
    2,
    1
  ])
})

it("An operation is not inlined if its argument could change before it is used", () => {
  const shared = `counter = 0
function bump() counter = counter + 1 return true end
function differs(before) return bump() and counter ~= before end`
  assert.strictEqual(run(compile(shared, "return differs(counter)")), 1)
})

it("A rare block defines its functions only when it runs, and shares their values with the rest", () => {
  const shared = `total = 0
function add(x) total = total + x end
function visit(x)
  ---@rare
  if x > 1 then add(x) end
end`
  const lua = compile(shared, "for i = 1, 3 do visit(i) end return total")
  assert.isAbove(lua.indexOf("function add"), lua.indexOf("if x > 1"))
  assert.strictEqual(run(lua), 5)
})

const terms = "---@class SomeTerms\n---@field size integer\n---@field isOn boolean\n\n"

it("Terms are read from their arguments, also inside an inlined operation", () => {
  const lua = compile(
    `${terms}FIRST = 2\nfunction sizeOf(item) return item.isOn and item.size end`,
    "local someTerms, after = readSomeTerms(FIRST) return { sizeOf(someTerms), after }"
  )
  assert.deepStrictEqual(run(lua, "other", "7", "1"), [7, 4])
})

it.each([
  ["LIMIT = 1\nLIMIT = 2", "return LIMIT", /defines LIMIT too/],
  ["", "local now = 1 return now", /the local now in line 4 hides a shared name/],
  [terms, "local someTerms = readSomeTerms(1) return someTerms.length", /SomeTerms has no field length/]
])("The generator refuses what it would get wrong: %#", (shared, body, message) => {
  assert.throws(() => compile(shared, body), message)
})

it("R1: A number keeps all its digits, also where Lua has 32 bits for an integer", () => {
  const numbers = [0, -1, 999_999_999, 1e9, 2 ** 32, 1_700_000_000_000_007, 9_007_198_999_999_999, 2 ** 53 - 1]
  const lua = compile("", "local all = {} for i, digits in ipairs(ARGV) do all[i] = text(digits) end return all")
  assert.deepStrictEqual(run(lua, ...numbers.map(String)), numbers.map(String))
})
