/** On Effect 3, a schema's own encoding is stored, and that of a Postgres model contains dates. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect3/Option"
import * as Schema from "effect3/Schema"
import { Dlock } from "../../src/index.js"

class User extends Schema.Class<User>("User")({ id: Schema.BigIntFromSelf, at: Schema.DateFromSelf }) {}

it.effect("A schema can encode a success to dates and bigints, and decides about what a call without one has cached", () =>
  Effect.gen(function*() {
    const user = Option.some(new User({ id: 1n, at: new Date(5) }))
    const options = { keep: "1 hour", schema: { success: Schema.Option(User), error: Schema.Never } } as const
    yield* Dlock.fanout("user", Effect.succeed(new Date(5)), { keep: "1 hour" })
    for (const result of [user, Option.none<User>()]) {
      assert.deepStrictEqual(yield* Dlock.fanout("user", Effect.succeed(result), options), user)
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))
