/** What becomes of the class of an error, and how a program recognizes ours. */
import { assert, it } from "@effect/vitest"
import * as Data from "effect/Data"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Dlock } from "../../../src/index.js"

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", { id: Schema.Number }) {}
class Forbidden extends Schema.TaggedError<Forbidden>()("Forbidden", {}) {}
class Slow extends Data.TaggedError("Slow")<{ readonly message: string }> {}

const held = new Dlock.LockAcquisitionError({ key: "k", reason: "Held", waited: Duration.millis(5) })
const ours: ReadonlyArray<Dlock.DlockError> = [
  held,
  new Dlock.MultiLockError({ keys: ["k"], failed: [held] }),
  new Dlock.LockLostError({ keys: ["k"], reason: "Expired", fencingToken: 1 }),
  new Dlock.BackendError({ operation: "lock", reason: "Timeout", outcome: "Unknown", cause: "silence" }),
  new Dlock.FanoutError({ id: "k", reason: "TooLarge", cause: "size" }),
  new Dlock.InvalidKeyError({ key: "", reason: "Empty" })
]

class NoUser extends Schema.TaggedError<NoUser>()("NoUser", { name: Schema.String }) {}

const share = <E>(error: E) => Effect.flip(Dlock.fanout("id", Effect.fail(error as NotFound)))

// On Effect 4 this pins the private marker by which the schema of a class recognizes its instances.
it.live("G42: Without `schema`, a tagged error arrives as one that can be yielded, and that only its schema encodes", () =>
  Effect.gen(function*() {
    const error = yield* share(new NotFound({ id: 1 }))
    assert.instanceOf(error, Error)
    assert.deepStrictEqual(Schema.encodeUnknownSync(NotFound)(error), { _tag: "NotFound", id: 1 })
    assert.isTrue(Result.isFailure(Result.try(() => Schema.encodeUnknownSync(Forbidden)(error))))
    assert.strictEqual(
      yield* Effect.flip(Effect.gen(function*() {
        return yield* error
      })),
      error
    )
    const named = yield* share(new NoUser({ name: "bob" }))
    assert.deepStrictEqual(Schema.encodeUnknownSync(NoUser)(named), { _tag: "NoUser", name: "bob" })
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.live("G42: A failure that is no tagged error stays as it is, and an outer job can add to an inner one's", () =>
  Effect.gen(function*() {
    for (const failure of [{ _tag: "Plain", id: 1 }, "text", null]) {
      assert.deepStrictEqual<unknown>(yield* share(failure), failure)
    }
    const inner = Dlock.fanout("inner", Effect.fail(new NotFound({ id: 1 })))
    const outer = Dlock.fanout("outer", Effect.mapError(inner, (error) => Object.assign(error, { tenant: "acme" })))
    assert.deepInclude({ ...yield* Effect.flip(outer) }, { _tag: "NotFound", id: 1, tenant: "acme" })
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.live("The failure of an inner job can be part of an outer job's result, and keeps its cause", () =>
  Effect.gen(function*() {
    const problem = { _tag: "Invalid", name: "email", message: "is taken", cause: { code: 1 } }
    const inner = Effect.flip(Dlock.fanout("inner", Effect.fail(problem)))
    assert.deepStrictEqual({ ...yield* inner }, problem)
    // A date makes the result take the other form.
    for (const at of [0, new Date(0)]) {
      const outer = Effect.map(Effect.orDie(inner), (error) => ({ at, problems: [error as typeof problem] }))
      assert.deepStrictEqual(yield* Dlock.fanout("outer", outer), { at, problems: [problem] })
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.live("A failure that the schema lacks is named in the `FanoutError`", () =>
  Effect.gen(function*() {
    const cases = [[new Slow({ message: "2 s" }), `Slow "2 s"`], [new Forbidden(), "Forbidden"], [
      "no",
      `"no"`
    ]] as const
    for (const [failure, named] of cases) {
      const job = Effect.fail(failure as unknown as NotFound)
      const error = yield* Effect.flip(Dlock.fanout("id", job, { schema: { success: Schema.String, error: NotFound } }))
      assert.deepInclude(error, { _tag: "FanoutError", reason: "Encode" })
      assert.include(error.message, `the job failed with ${named}`)
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.live("The schema and the guard of `DlockError` cover each of our errors, and no other with its tag", () =>
  Effect.gen(function*() {
    const schema = { success: Schema.String, error: Dlock.DlockError }
    for (const error of ours) {
      const shared = yield* Effect.flip(Dlock.fanout("id", Effect.fail(error), { schema }))
      assert.isTrue(Dlock.isDlockError(shared))
      assert.strictEqual(shared.message, error.message)
      assert.isFalse(Dlock.isDlockError(Object.assign(new Error(), { _tag: error._tag })))
    }
    assert.isFalse(Dlock.isDlockError(null))
  }).pipe(Effect.provide(Dlock.layerMemory)))
