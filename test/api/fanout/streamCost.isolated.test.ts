/** What a stream costs its process: memory for a cached one, and turns of the event loop for a fast one. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { setImmediate } from "node:timers/promises"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { collectGarbage } from "../../support/garbage.js"

const keep = "1 hour"

const heapUsed = async (): Promise<number> => {
  await setImmediate()
  collectGarbage()
  return process.memoryUsage().heapUsed
}

it("A process remembers a cached stream in as little memory as the same result of `fanout`", async () => {
  const words = Array.from({ length: 1_500 }, (_, i) => ` word${i % 8}`)
  const ids = Array.from({ length: 200 }, (_, i) => `answer:${i}`)
  const bytesKeptBy = async (read: (locks: DlockPromise.Instance, id: string) => Promise<unknown>) => {
    await using locks = DlockPromise.make(Dlock.layerMemory)
    for (const id of ids) await locks.fanout(id, () => words, { keep })
    const before = await heapUsed()
    for (const id of ids) for (let hit = 0; hit < 3; hit++) await read(locks, id)
    return await heapUsed() - before
  }
  const plain = await bytesKeptBy((locks, id) => locks.fanout(id, () => words, { keep }))
  const streamed = await bytesKeptBy((locks, id) =>
    Array.fromAsync(locks.fanoutStream(id, () => ReadableStream.from(words), { keep }))
  )
  assert.isBelow(streamed, 1.5 * plain)
})

it.live("G121: A source that never waits gives the event loop turns", () =>
  Effect.gen(function*() {
    let produced = 0
    let hasEnded = false
    const mostInTurn = (async () => {
      let most = 0
      for (let before = 0; !hasEnded; before = produced) {
        await setImmediate()
        most = Math.max(most, produced - before)
      }
      return most
    })()
    const source = Stream.range(1, 20_000).pipe(Stream.rechunk(100), Stream.map(() => produced++))
    assert.strictEqual(yield* Stream.runCount(Dlock.fanoutStream("id", source)), 20_000)
    hasEnded = true
    assert.isBelow(yield* Effect.promise(() => mostInTurn), 2_500)
  }).pipe(Effect.provide(Dlock.layerMemory)))
