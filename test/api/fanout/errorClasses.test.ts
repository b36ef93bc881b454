/** What becomes of the class of an error, and how a program recognizes ours. */
import * as TestEdition from "#test-edition"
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

it.live("A schema class that is shared without `schema` is logged once, where Effect refuses the plain object", () =>
  Effect.gen(function*() {
    const logged: Array<string> = []
    const logging = TestEdition.loggedTo(({ message }) => void logged.push(String(message)))
    const share = (error: unknown) => logging(Effect.flip(Dlock.fanout("id", Effect.fail(error as NotFound))))
    const schema = { success: Schema.String, error: NotFound }
    yield* logging(Effect.flip(Dlock.fanout("id", Effect.fail(new NotFound({ id: 1 })), { schema })))
    for (const error of [...ours, new Slow({ message: "" }), "text", null]) yield* share(error)
    assert.isEmpty(logged)

    const plain = yield* share(new NotFound({ id: 1 }))
    yield* Effect.andThen(share(new NotFound({ id: 2 })), share(new Forbidden()))
    const isRefused = Result.isFailure(Result.try(() => Schema.encodeUnknownSync(NotFound)(plain)))
    assert.notInstanceOf(plain, NotFound)
    assert.deepStrictEqual(
      logged.map((line) => /failed with (\w+).*`schema/.exec(line)?.[1]),
      isRefused ? ["NotFound", "Forbidden"] : []
    )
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
