/** Which values a payload can hold, and in which bytes. Node's assertions tell a `Buffer` from a `Uint8Array`. */
import { describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import assert from "node:assert/strict"
import { runInNewContext } from "node:vm"
import { vi } from "vitest"
import { FanoutError } from "../../../src/DlockError.js"
import { copyOf } from "../../../src/internal/flight/copy.js"
import * as Payload from "../../../src/internal/flight/payload.js"
import { row } from "../../api/fanout/values.suite.js"
import * as FastCheck from "../../support/fastCheck.js"
import { memory } from "../../support/processes.js"

const writeExit = (exit: Exit.Exit<unknown, unknown>, schemas?: Payload.Schemas) =>
  Payload.limited(Effect.runSync(Payload.write(exit, schemas)), 2 ** 20)

const write = (value: unknown, schemas?: Payload.Schemas) => writeExit(Exit.succeed(value), schemas)

/** Returns the value or the failure, and throws a defect. */
const read = (payload: string, schemas?: Payload.Schemas): unknown =>
  Effect.runSync(Effect.catch(Payload.read("id", payload, schemas), Effect.succeed))

const reasonOf = (result: unknown) => result instanceof FanoutError ? result.reason : undefined

const at = new Date(5)
const anything = { success: Schema.Any, error: Schema.Any }

describe("the stored bytes", () => {
  it("Each type has the form that the protocol describes", () => {
    const payload = `["tagged",{"id":["bigint","1180591620717411303424"],"at":["Date",5],"photo":["Buffer","YWJj"],`
      + `"raw":["Uint8Array","AP8="],"byDay":["Map",["Array",["Date",6],{"at":["Date",7]}]],"tags":["Set",{"name":"a"}],`
      + `"scores":["Array",["NaN"],["Infinity"],["-Infinity"],["undefined"]]}]`
    assert.equal(write(row()), payload)
    assert.deepEqual(read(payload), row())
    assert.equal(write(new Date(NaN)), `["tagged",["Date",null]]`)
    assert.equal(String(read(`["tagged",["Date",null]]`)), "Invalid Date")
  })

  it("JSON has no tags, even if it looks like a type that has one", async () => {
    const lookalikes = [["Date", 0], { a: undefined }, runInNewContext("new (class Map { zoom = 1 })")]
    const isUntagged = (value: unknown) => assert.equal(write(value), JSON.stringify(["success", value]))
    lookalikes.forEach(isUntagged)
    await FastCheck.assert(FastCheck.property(FastCheck.jsonValue(), isUntagged))
  })

  it("Only a view's own bytes are stored, and they arrive outside the pool of buffers", () => {
    const payload = write(Buffer.from("secret:ab").subarray(7))
    assert.equal(payload, `["tagged",["Buffer","YWI="]]`)
    for (const bytes of [read(payload), copyOf(read(payload))]) assert.equal(Object(bytes).buffer.byteLength, 2)
  })

  it("Bytes count as base64 towards the limit", () => {
    assert.deepEqual([780_000, 790_000].map((n) => reasonOf(read(write(Buffer.alloc(n))))), [undefined, "TooLarge"])
  })
})

const postgresList = "(class extends Array { static [Symbol.species] = Array; get count() { return 1 } })"

describe("accepted values", () => {
  it.each([
    ["[new Date(5), new Map([[1, {}]]), new Set([1])]", [at, new Map([[1, {}]]), new Set([1])]],
    ["Uint8Array.of(1)", Uint8Array.of(1)],
    [`${postgresList}.of({ id: 1 })`, [{ id: 1 }]],
    [`${postgresList}.of(new Date(5))`, [at]],
    ["new (class { at = new Date(5); gone = undefined; zero = -0 })", { at, zero: 0 }],
    ["Object.defineProperty({ id: 1n }, 'hidden', { value: 1 })", { id: 1n }]
  ])("From another realm: %s", (code, expected) => assert.deepEqual(read(write(runInNewContext(code))), expected))

  it("The date of a fake clock is a date", ({ onTestFinished }) => {
    vi.useFakeTimers({ now: 5, toFake: ["Date"] })
    onTestFinished(() => void vi.useRealTimers())
    assert.equal(write([new Date(), at]), `["tagged",["Array",["Date",5],["Date",5]]]`)
  })

  it.effect("A job that runs without the store returns them too", () =>
    Effect.gen(function*() {
      const { crash, dlock } = yield* Effect.flatten(memory.makeServer)
      yield* crash
      assert.deepEqual(yield* dlock.fanout("id", Effect.sync(row), { onBackendError: "run" }), row())
    }))
})

describe("rejected values", () => {
  it.each([
    ["new (class Zoned extends Date { zone() {} })", " is an instance of Zoned"],
    ["new (class Date extends globalThis.Date { zone() {} })", " is an instance of Date"],
    ["Object.create(Date.prototype)", " is an instance of Date"],
    ["new Proxy(new Map, {})", " is an instance of Map"],
    ["new (class Png extends Uint8Array { width = 1 })", " is an instance of Png"],
    ["new Uint8ClampedArray", " is an instance of Uint8ClampedArray"],
    ["new (class Page extends Array { get total() {} })", " is an instance of Page"],
    ["Array(1e9)", "[0] is undefined in an array"],
    ["new Map([[/a/, 1]])", "[0][0] is an instance of RegExp"],
    ["set = new Set, set.add([set])", "[0][0] is an object that contains itself"]
  ])("The message has the path of %s, and ends with the advice that earlier releases match", (code, words) => {
    const [kind, reason, message]: ReadonlyArray<string> = JSON.parse(write({ at, bad: runInNewContext(code) }))
    assert.deepEqual([kind, reason], ["fanout", "Encode"])
    assert.ok(message?.startsWith(`$.bad${words}`), message)
    assert.ok(message?.endsWith(". Pass the option `schema`. Or make the job return JSON."), message)
  })

  it.each([...Object.values(row()), [undefined], runInNewContext(`${postgresList}.of(1)`)].map((value) => ({ value })))(
    "A failure cannot contain $value, but a schema can encode a success to it",
    (fields) => {
      assert.equal(reasonOf(read(writeExit(Exit.fail(fields)))), "Encode")
      assert.equal(reasonOf(read(writeExit(Exit.fail(fields), anything))), "Encode")
      assert.equal(write(fields, anything), write(fields))
    }
  )

  it("The schema of a caller decides about a tagged value", () => {
    assert.deepEqual(read(write(at), anything), at)
    assert.equal(reasonOf(read(write(at), { success: Schema.String })), "Decode")
  })

  it.each([
    `[]`,
    `1,2`,
    `["Temporal","x"]`,
    `["constructor"]`,
    `["Date"]`,
    `["Date","5"]`,
    `["Date",1e99]`,
    `["Date",0,"zone"]`,
    `["bigint",""]`,
    `["bigint","0x1"]`,
    `["Buffer",9]`,
    `["Buffer","Y!WI="]`,
    `["Map",1]`,
    `["Map",["Array",1]]`,
    `["NaN",1]`
  ])("%s is malformed", (value) => assert.equal(reasonOf(read(`["tagged",${value}]`)), "Decode"))
})

describe("generated values", () => {
  const words = FastCheck.constantFrom("Date", "Array", "__proto__", "constructor", "toJSON", "0", "", "] \ud800")
  const leaf = FastCheck.oneof(
    words,
    FastCheck.constantFrom(null, true, NaN, Infinity, -Infinity, [undefined]),
    FastCheck.double().filter((number) => !Object.is(number, -0)),
    FastCheck.bigInt(),
    FastCheck.date({ noInvalidDate: true }),
    FastCheck.uint8Array(),
    FastCheck.uint8Array().map((bytes) => Buffer.from(bytes))
  )
  const some = <A>(item: FastCheck.Arbitrary<A>) => FastCheck.array(item, { minLength: 1, maxLength: 3 })
  const around = (item: FastCheck.Arbitrary<unknown>): FastCheck.Arbitrary<unknown> =>
    FastCheck.oneof(
      item,
      some(item),
      some(item).map((items) => new Set(items)),
      some(FastCheck.tuple(item, leaf)).map((entries) => new Map(entries)),
      some(FastCheck.tuple(leaf, item)).map((entries) => new Map(entries)),
      some(FastCheck.tuple(words, item)).map((entries) => Object.fromEntries(entries))
    )
  const storable = around(around(around(leaf)))
  const runs = { numRuns: 300 }

  it("A value arrives equal, and so does its copy", async () => {
    const arrives = (value: unknown) => {
      const got = read(write(value))
      for (const one of [got, copyOf(got)]) assert.deepEqual(one, value)
    }
    await FastCheck.assert(FastCheck.property(storable, arrives), runs)
  })

  it("A value is rejected wherever it contains something else", async () => {
    const other = FastCheck.constantFrom<unknown>(/a/, Symbol(), () => 1, Array(1), new Int8Array(1))
    const pair = FastCheck.tuple(storable, around(around(other)))
    await FastCheck.assert(FastCheck.property(pair, (value) => reasonOf(read(write(value))) === "Encode"), runs)
  })

  it("A damaged payload gives `Decode` or a storable value, and never a defect", async () => {
    const damage = FastCheck.constantFrom("", "1", "\"", ",1", "[", "]")
    const isRead = (value: unknown, place: number, text: string) => {
      const whole = write([at, at, value])
      const index = place % whole.length
      const payload = whole.slice(0, index) + text + whole.slice(index + 1)
      const got = read(payload)
      if (got instanceof FanoutError) assert.equal(got.reason, "Decode")
      else assert.ok(Payload.isSuccess(write(got)))
    }
    await FastCheck.assert(FastCheck.property(storable, FastCheck.nat(), damage, isRead), runs)
  })
})
