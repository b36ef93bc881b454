/** What scripts/lua does to the sources, on small scripts that run in Lua. */
import { assert, it, onTestFinished } from "@effect/vitest"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { readSources } from "../../scripts/lua/contract.mjs"
import { piecesOf } from "../../scripts/lua/syntax.mjs"
import { Redis } from "../support/lua/redis.js"

const server = new URL("../../src/internal/redis/lua/lib/server.lua", import.meta.url)

/** The text of a script with this body, beside server.lua and these shared definitions. */
const compile = (shared: string, body: string, optimise = true): string => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "lua-"))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  fs.copyFileSync(server, path.join(folder, "server.lua"))
  fs.writeFileSync(path.join(folder, "script.lua"), `${shared}\n---@return string\nreturn function()\n${body}\nend\n`)
  return readSources(folder, { optimise }).scripts.flatMap(({ first, parts }) => [...first, ...parts])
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
    `${terms}FIRST = 2\nfunction sizeOf(someTerms) return someTerms.isOn and someTerms.size end`,
    "local someTerms, after = readSomeTerms(FIRST) return { sizeOf(someTerms), after }"
  )
  assert.deepStrictEqual(run(lua, "other", "7", "1"), [7, 4])
})

const isEmpty = "function isEmpty(t) return next(t) == nil end"
const isOom = "function isOom(message) return message:sub(1, 3) == 'OOM' end"
const grew = "function grew(step, before) return step() > before end"
const sum = "function sum(n) return n > 0 and n + sum(n - 1) or 0 end"

it.each([
  [
    "a field that the operation changes",
    `function grant(lock) lock.used = lock.used + 1 return true end
function grew(lock, before) return grant(lock) and lock.used > before end`,
    "local lock = { used = 0 } return grew(lock, lock.used)",
    1
  ],
  ["a local that a closure changes", grew, "local n = 0 local function up() n = 1 return n end return grew(up, n)", 1],
  ["a value that a closure changes", `n = 0\n${grew}`, "local function up() n = 1 return n end return grew(up, n)", 1],
  ["a method of a literal", isOom, "return isOom('OOM x')", 1],
  ["a method of a constant", `FULL = 'OOM x'\n${isOom}`, "return { isOom(FULL), FULL:len() }", [1, 5]],
  ["a number before two dots", "ONE = 1\nfunction ms(n) return n..'ms' end", "return ONE..ms(2)", "12ms"],
  ["`...` as a parameter", "function count(...) return select('#', ...) + 0 end", "return count(7)", 1],
  [
    "`...` as an argument",
    "function size(x) return #{ x } end\nfunction pass(...) return size(...) end",
    "return pass(7, 8)",
    1
  ],
  [
    "a closure in the operation",
    "function adder(x) return x and function(y) return x + y end end",
    "local y = 1 return adder(y)(2)",
    3
  ],
  [
    "a call that begins a statement",
    "function either(a, b) return a or b end",
    "local t = {} local u = t either(t, u).x = 1 return t.x",
    1
  ],
  ["recursion", sum, "return sum(3)", 6],
  ["recursion in a rare block", sum, "local n = 3\n---@rare\nif n == 0 then else return sum(n) end", 6],
  [
    "an operation as the position of terms",
    terms,
    "local someTerms, after = readSomeTerms(1 or 2) return { someTerms.size, after }",
    [7, 3]
  ]
])("A script means the same with and without optimisations: %s", (_, shared, body, expected) => {
  for (const optimise of [false, true]) assert.deepStrictEqual(run(compile(shared, body, optimise), "7", "1"), expected)
})

const read = "local someTerms = readSomeTerms(1)"

it.each([
  [isEmpty, "local queue, next = {}, 1 return isEmpty(queue)", /the local next in line 4 hides/],
  [isEmpty, "local next = 1\n---@rare\nif next then return isEmpty({}) end", /the local next in line 4 hides/],
  [terms, `local ARGV = {} ${read} return someTerms.size`, /the local ARGV/],
  ["LIMIT = 1", "LIMIT = 2", /assigns to LIMIT/],
  [isEmpty, "function isEmpty() end", /assigns to isEmpty/],
  ["", "return [[a\n  b]]", /has a line break/],
  [terms, `${read} someTerms.size = 1`, /terms can only be read/],
  [terms, "local other = readSomeTerms(1)", /must end an assignment to someTerms/],
  [terms, "local someTerms, other = readSomeTerms(1), 2", /must end an assignment to someTerms/],
  [terms, "local someTerms = readSomeTerms(tonumber('1'))", /one argument, without a call/],
  [`${terms}function sizeOf(item) return item.size + 0 end`, `${read} return sizeOf(someTerms)`, /keep their name/],
  [terms, `${read} local other = someTerms`, /keep their name/],
  [terms, "local someTerms = { size = 1 }", /keep their name/],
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
