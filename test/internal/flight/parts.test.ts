import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { Viewer } from "../../../src/internal/api/fanout/viewer.js"
import { join, lengthIn, wholeOf } from "../../../src/internal/flight/parts.js"
import { isSuccess, read, toPayload } from "../../../src/internal/flight/payload.js"
import * as FastCheck from "../../support/fastCheck.js"

/** A list of postgres.js, which is tagged as a part, and plain JSON in the outcome. */
class Rows extends Array<unknown> {
  static override get [Symbol.species]() {
    return Array
  }

  get count() {
    return this.length
  }
}

const partsOf = (values: ReadonlyArray<unknown>) => values.map((value) => toPayload("success", [value], false))
const at = new Date(1)

it.each<[string, ReadonlyArray<unknown>, ReadonlyArray<unknown>, number]>([
  ["that goes on", [1, "a"], [1, "a", 2], 2],
  ["that is shorter", [1, 2], [1], 1],
  ["that is empty", [1], [], 0],
  ["with another part", [1, 2, 3], [1, 0, 3], 1],
  ["with a longer number", [1], [12], 0],
  ["with a later date", [[1], { list: [] }], [[1], { list: [] }, at], 2],
  ["with the text of a date", [at], [at.toJSON()], 0],
  ["with a list that looks like a date", [at], [["Date", 1]], 0],
  ["with a date that looks like a list", [["Date", 1]], [at], 0],
  ["with a number for a bigint", [1n], [1], 0],
  ["with a driver's lists", [Rows.of(1)], [Rows.of(1), Rows.of(2)], 1]
])("G121: A viewer's parts are compared with an outcome %s", (_, seen, values, common) => {
  assert.strictEqual(lengthIn({ payload: join(partsOf(values)), values }, partsOf(seen)), common)
})

class Row {
  n = 1
}

class Day extends Date {}

/** Each of these has a text that differs from that of its own copy, or needs a tag. */
const leaf = FastCheck.oneof(
  FastCheck.jsonValue({ maxDepth: 2, stringUnit: "binary" }),
  FastCheck.double(),
  FastCheck.bigInt(),
  FastCheck.date(),
  FastCheck.uint8Array(),
  FastCheck.uint8Array().map((bytes) => Buffer.from(bytes)),
  FastCheck.array(FastCheck.integer(), { maxLength: 2 }).map((items) => Rows.from(items)),
  FastCheck.constantFrom("12345678901234567890", "1.50", "1e3", "1e999", "-0").map((text) => JSON.rawJSON(text)),
  FastCheck.constantFrom<unknown>(
    undefined,
    -0,
    "\ud83d",
    new Row(),
    new Day(5),
    Object.create(null),
    JSON.parse(`{"__proto__":1,"2":1,"1":2}`),
    ["Date", 0],
    { toJSON: 1, gone: undefined },
    new Proxy({ 1: "a", 2: "b" }, { ownKeys: () => ["2", "1"] })
  )
)

const { value } = FastCheck.letrec<{ value: unknown }>((tie) => ({
  value: FastCheck.oneof(
    { maxDepth: 3 },
    leaf,
    FastCheck.array(tie("value"), { maxLength: 3 }),
    FastCheck.dictionary(FastCheck.oneof(FastCheck.string(), FastCheck.nat().map(String)), tie("value"), {
      maxKeys: 3
    }),
    FastCheck.array(FastCheck.tuple(tie("value"), tie("value")), { maxLength: 2 }).map((entries) => new Map(entries)),
    FastCheck.array(tie("value"), { maxLength: 2 }).map((items) => new Set(items))
  )
}))

/** Takes the pages that are ready. */
const takeAll = (viewer: Viewer<unknown, never>): ReadonlyArray<unknown> => {
  const page = Effect.runSync(viewer.take() ?? Effect.succeed([]))
  return page.length === 0 ? [] : [...page, ...takeAll(viewer)]
}

it("G121: A viewer of a run that has not restarted gets all its parts, wherever the outcome takes over", () =>
  FastCheck.assert(
    FastCheck.property(FastCheck.array(value, { maxLength: 6 }), FastCheck.nat(6), (values, live) => {
      const parts = partsOf(values)
      assert.isTrue(parts.every(isSuccess))
      const outcome = { payload: join(parts) }
      const viewer = new Viewer<unknown, never>("id")
      viewer.show(parts.slice(0, live))
      const early = takeAll(viewer)
      viewer.end(Exit.succeed(Effect.runSync(wholeOf("id", outcome, undefined))))
      const late = takeAll(viewer)
      const all = Effect.runSync(read("id", outcome.payload, undefined)) as ReadonlyArray<unknown>
      assert.lengthOf([...early, ...late], values.length)
      assert.deepStrictEqual(late, all.slice(live))
    }),
    { numRuns: 2_000 }
  ))
