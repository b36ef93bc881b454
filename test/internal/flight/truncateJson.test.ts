/** The limit on the size of a shared cause. */
import { assert, it } from "@effect/vitest"
import { truncateJson } from "../../../src/internal/flight/truncateJson.js"

const long = "\u0000\"é".repeat(3_000)
const fields = (count: number, value: unknown) =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`field${i}`, value]))

it.each(Object.entries({
  "long fields": fields(20, long),
  "many fields": fields(2_000, 1e-100),
  "a long name": { [long]: 1 },
  "a long array": { items: Array(5_000).fill("item") },
  "deep nesting": Array(200).fill(0).reduce((cause) => ({ cause, text: "a few words of context" }), {})
}))("JSON with %s is cut to the limit, and keeps the fields that come first", (_, bulk) => {
  const json = truncateJson({ ...bulk, message: "why", code: 7 }, 4_000, ["code", "message"])
  assert.isAtMost(JSON.stringify(json).length, 4_000)
  assert.nestedInclude(json, { message: "why", code: 7 })
})

it("A truncated array keeps its order", () => {
  assert.match(JSON.stringify(truncateJson(["a", "x".repeat(200), "b"], 100, [])), /^\["a","x+\.{3}","b"\]$/)
})
