/** Loggers, workers and bundlers can treat the errors of the library like built-in ones. */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { setTimeout as sleep } from "node:timers/promises"
import { Dlock, DlockError, DlockPromise } from "../../../src/index.js"
import { rejectionOf } from "../promise/support.js"

const copyPath = "../../../src/DlockError.ts?copy"
const Copy: typeof DlockError = await import(copyPath)

const held = { key: "k", reason: "Held", waited: Duration.zero } as const
const lost = { keys: ["k"], reason: "Expired", fencingToken: 1 } as const
const multi = { keys: ["k"], failed: [new DlockError.LockAcquisitionError(held)] } as const

const makers = [
  (from = DlockError) => new from.LockAcquisitionError(held),
  (from = DlockError) => new from.MultiLockError(multi),
  (from = DlockError) => new from.LockLostError(lost),
  (from = DlockError) =>
    new from.BackendError({ operation: "lock", reason: "Timeout", outcome: "Unknown", cause: "no" }),
  (from = DlockError) => new from.FanoutError({ id: "k", reason: "Decode", cause: "no" }),
  (from = DlockError) => new from.InvalidKeyError({ key: "", reason: "Empty" })
]

describe.each(makers.map((make) => [make()._tag, make] as const))("%s", (tag, make) => {
  it("has a message that can be cloned and changed, and is not a field", () => {
    const error = make()
    const { message } = error
    assert.strictEqual(structuredClone(error).message, message)
    error.message += " (order 7)"
    for (const shown of [error, structuredClone(error), JSON.parse(JSON.stringify(error))]) {
      assert.strictEqual(shown.message, `${message} (order 7)`)
    }
    assert.notInclude(Object.keys(error), "message")
  })

  it("has a message on its prototype too, which `jest.mock` reads", () => {
    assert.isString(DlockError[tag].prototype.message)
  })

  it("is recognized by another copy of the library, unlike a lookalike", () => {
    assert.notStrictEqual(Copy[tag], DlockError[tag])
    assert.deepStrictEqual(Object.values(DlockError).filter((type) => make(Copy) instanceof type), [DlockError[tag]])
    const lookalike = Object.assign(new Error(), make(), { name: tag })
    for (const other of [lookalike, Object.create(null), null, undefined, tag]) {
      assert.isFalse(other instanceof DlockError[tag])
    }
  })
})

it("A schema encodes only the fields of an error, and decodes an equal one", () => {
  const error = new DlockError.LockAcquisitionError(held)
  const json = Schema.encodeSync(Copy.LockAcquisitionError)(error)
  assert.deepStrictEqual(json, { ...held, _tag: "LockAcquisitionError", waited: 0 })
  const decoded = Schema.decodeSync(DlockError.LockAcquisitionError)(json)
  assert.isTrue(Equal.equals(decoded, error))
  assert.strictEqual(structuredClone(decoded).message, error.message)
})

it("A subclass matches only its own instances, and can override the message", () => {
  class Plain extends DlockError.LockLostError {}
  class WithOrder extends Plain {
    readonly #order = 7
    override get message() {
      return `Order ${this.#order}: ${super.message}`
    }
  }
  const error = new DlockError.LockLostError(lost)
  assert.strictEqual(structuredClone(new Plain(lost)).message, error.message)
  assert.strictEqual(new WithOrder(lost).message, `Order 7: ${error.message}`)
  for (const type of [WithOrder, Plain, Copy.LockLostError]) assert.isTrue(new WithOrder(lost) instanceof type)
  assert.isFalse(error instanceof Plain)
})

it("The rejection of a promise call can be cloned", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  await using _ = await locks.acquire("k")
  const error = await rejectionOf(locks.acquire("k", { wait: 0 }))
  assert.match(String(structuredClone(error)), /"k" is held/)
})

it("A message and `operation` name the function that was called", async () => {
  const closed = await Effect.runPromise(Effect.provide(Dlock.Dlock, Dlock.layerMemory))
  await using locks = DlockPromise.make(Layer.succeed(Dlock.Dlock, closed))
  for (const name of ["acquire", "tryAcquire"] as const) {
    const error = await rejectionOf(locks[name]("k"))
    assert(error instanceof DlockError.BackendError)
    assert.strictEqual(error.operation, name)
    assert.match(structuredClone(error).message, new RegExp(`^${name} failed: `))
    assert.include(error.stack, error.message)
  }
})

it("A job that `close` has stopped is not called safe to retry", async () => {
  const locks = DlockPromise.make(Dlock.layerMemory)
  const error = await rejectionOf(locks.singleton("k", ({ signal }) => {
    void locks.close()
    return sleep(60_000, undefined, { signal })
  }))
  assert.match(String(error), /`close` was called\. The job may have partly run\.$/)
})
