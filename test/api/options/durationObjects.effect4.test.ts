/** Only Effect 4 accepts an object with units as a duration. */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { Dlock } from "../../../src/index.js"

const remainingOf = (ttl: Duration.Input) =>
  Effect.flatMap(Dlock.lock("k", { ttl }), (lock) => lock.remaining).pipe(
    Effect.map(Duration.toMillis),
    Effect.scoped,
    Effect.provide(Dlock.layerMemory)
  )

it.effect("A duration can be an object with units, whose other fields may be anything but an amount", () =>
  Effect.gen(function*() {
    for (const ttl of [{ minutes: 1, seconds: 30 }, { seconds: 90, years: 0 }, { seconds: 90, note: "long" }]) {
      assert.strictEqual(yield* remainingOf(ttl), yield* remainingOf(90_000))
    }
  }))

it.effect("An object is refused if one of its units is `NaN`", () =>
  Effect.gen(function*() {
    const cause = yield* Effect.flip(Effect.sandbox(remainingOf({ minutes: 1, seconds: NaN })))
    assert.include(String(Cause.squash(cause)), "option `ttl`")
  }))
