/** A stream calls `fanout` in a fork, which must count as its reader. On Effect 3, the reader is a fork too. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Dlock } from "../../../src/index.js"

const failureOf = <E>(source: Stream.Stream<number, E, Dlock.Dlock>) =>
  Effect.flip(Stream.runDrain(Dlock.fanoutStream("id", Stream.mapError(source, String))))

it.effect("G88: A source fails if it waits for the lock of its only viewer", () =>
  Effect.gen(function*() {
    const source = Stream.fromEffect(Dlock.withLock(Effect.succeed(1), "key"))
    assert.include(yield* Dlock.withLock(failureOf(source), "key"), "already holds")
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("R61: A source fails if it waits for its own stream", () =>
  Effect.gen(function*() {
    assert.include(yield* failureOf(Dlock.fanoutStream("id", Stream.make(1))), "would wait for itself")
  }).pipe(Effect.provide(Dlock.layerMemory)))
