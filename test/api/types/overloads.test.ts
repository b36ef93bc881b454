/** How the functions that take a key first tell their two forms apart at run time. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Dlock } from "../../../src/index.js"

const mistakes = {
  "a promise": Promise.resolve(1),
  "an array": [1],
  "a web stream": new ReadableStream(),
  "a duration": "1 hour"
}

for (const name of ["fanout", "fanoutStream", "singleton"] as const) {
  const callWith = (...args: ReadonlyArray<unknown>) => () => Reflect.apply(Dlock[name], undefined, ["k", ...args])
  const message = `the second argument of \`Dlock.${name}\` must be`

  it.for(Object.entries(mistakes))(`\`${name}\` throws if its second argument is %s`, ([, second]) => {
    assert.throws(callWith(second), TypeError, message)
  })

  it(`\`${name}\` throws if it has options, but nothing to run`, () => {
    assert.throws(callWith(undefined, { ttl: 5_000 }), TypeError, message)
  })
}

it("`fanoutStream` throws for a generator function, and `fanout` for a stream", () => {
  const generate = async function*() {}
  assert.throws(() => Dlock.fanoutStream("k", generate as never), TypeError, "For an async iterable, use DlockPromise")
  assert.throws(() => Dlock.fanout("k", Stream.make(1) as never), TypeError, "must be an effect")
})

it.effect("A piped stream is shared under its id, with its options", () =>
  Effect.gen(function*() {
    const partsOf = <E, R>(stream: Stream.Stream<number, E, R>) =>
      Effect.map(Stream.runCollect(stream), (parts) => [...parts])
    const keep = "1 hour"
    assert.deepStrictEqual(yield* partsOf(Stream.make(1, 2).pipe(Dlock.fanoutStream("k", { keep }))), [1, 2])
    assert.deepStrictEqual(yield* partsOf(Dlock.fanoutStream("k", Stream.make(3), { keep })), [1, 2])
    assert.deepStrictEqual(yield* partsOf(Stream.make(4).pipe(Dlock.fanoutStream("other"))), [4])
  }).pipe(Effect.provide(Dlock.layerMemory)))
