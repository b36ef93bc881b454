/** Each caller has its own value, and a hit does not fetch a large one that its process has (R66, hits are reads). */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { randomUUID } from "node:crypto"
import { Dlock } from "../../../src/index.js"
import { KnownOutcomes } from "../../../src/internal/flight/knownOutcomes.js"
import type { CacheRequest } from "../../../src/internal/port/flightStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { redisUrl } from "../../support/needs.js"
import { makeStores } from "../../support/process.js"
import { layerAt } from "../../support/services.js"

const keep = "1 hour"
const rowsOf = (version: number) => ({
  version,
  at: new Date(0),
  rows: Array.from({ length: 500 }, (_, id) => ({ id, tags: ["a"] }))
})
type Rows = ReturnType<typeof rowsOf>

const spoil = (value: Rows): boolean => {
  assert.deepStrictEqual(value, rowsOf(value.version))
  value.rows[0]!.tags.pop()
  value.at.setTime(5)
  return true
}

it.live("Effect callers of one run cannot see each other's changes", () =>
  Effect.gen(function*() {
    const call = Effect.map(Dlock.fanout("k", Effect.delay(Effect.sync(() => rowsOf(1)), 10)), spoil)
    yield* Effect.all([call, call, call], { concurrency: 3 })
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("Under `TestClock`, many callers of a large result all get their copies before their timeout", () =>
  Effect.gen(function*() {
    const job = Effect.delay(Effect.succeed(Array.from({ length: 100_000 }, (_, i) => i)), "1 second")
    const call = Effect.asVoid(Effect.timeout(Dlock.fanout("k", job), "2 seconds"))
    const calls = yield* Effect.forkChild(Effect.replicateEffect(call, 100, { concurrency: "unbounded" }))
    yield* TestClock.adjust("3 seconds")
    yield* Fiber.join(calls)
  }).pipe(Effect.provide(Dlock.layerMemory)))

describe("a large cached result", () => {
  /** A process, with the lengths of the payloads that its reads have got. */
  const start = Effect.suspend(() =>
    Effect.gen(function*() {
      const [stores, lengths] = [yield* makeStores({}), [] as Array<number>]
      const flights = Object.create(stores.flights, {
        // Rechecks carry no payload at all, so these tests are about full reads.
        recheck: { value: undefined },
        readCached: {
          value: (request: CacheRequest) =>
            Effect.tap(
              stores.flights.readCached(request),
              (answer) => Effect.sync(() => answer._tag !== "Gone" && lengths.push(answer.payload.length))
            )
        }
      })
      return { dlock: yield* Assembly.make({ ...stores, flights }, {}), lengths }
    })
  )
  const test = (
    title: string,
    body: (process: Effect.Success<typeof start>, id: string) => Effect.Effect<void, unknown, Dlock.Dlock>
  ) =>
    it.live(title, () =>
      Effect.flatMap(start, (process) => body(process, randomUUID())).pipe(
        Effect.scoped,
        Effect.provide(layerAt(redisUrl(), { ttl: 30_000, commandTimeout: 10_000 }))
      ))

  test(
    "R66: From its third read on it is not sent, and neither callers nor `accept` can change it",
    ({ dlock, lengths }, id) =>
      Effect.gen(function*() {
        const call = dlock.fanout(id, Effect.sync(() => rowsOf(1)), { keep, accept: spoil })
        yield* Effect.replicateEffect(Effect.map(call, spoil), 5)
        assert.deepStrictEqual(lengths.map(Boolean), [true, true, false, false])
      })
  )

  test(
    "R66: Another process can still replace and forget it, and a shorter `keep` still misses",
    ({ dlock }, id) =>
      Effect.gen(function*() {
        const versions = (version: number, options: { readonly keep: number | typeof keep } = { keep }) =>
          Effect.replicateEffect(
            Effect.map(dlock.fanout(id, Effect.succeed(rowsOf(version)), options), (_) => _.version),
            4
          )
        assert.deepStrictEqual(yield* versions(1), [1, 1, 1, 1])
        yield* Dlock.fanout(id, Effect.succeed(rowsOf(2)), { keep, accept: () => false })
        assert.deepStrictEqual(yield* versions(0), [2, 2, 2, 2])
        yield* Dlock.forget(id)
        assert.deepStrictEqual(yield* versions(3), [3, 3, 3, 3])
        assert.deepStrictEqual(yield* Effect.delay(versions(4, { keep: 10 }), 20), [4, 4, 4, 4])
      })
  )

  test("R66: One batch reads known, unknown and small results", ({ dlock }, id) =>
    Effect.gen(function*() {
      const valueOf = (i: number) => i % 3 === 0 ? i : rowsOf(i)
      for (const length of [20, 20, 40, 60, 60, 60]) {
        const values = Array.from({ length }, (_, i) => valueOf(i))
        const calls = values.map((value, i) => dlock.fanout(`${id}${i}`, Effect.succeed(value), { keep }))
        assert.deepStrictEqual(yield* Effect.all(calls, { concurrency: "unbounded" }), values)
      }
    }))

  test(
    "R66: The value of a `success` schema is not copied, so later calls do not share it",
    ({ dlock, lengths }, id) =>
      Effect.gen(function*() {
        const schema = { success: Schema.Array(Schema.String), error: Schema.String }
        const values = yield* Effect.replicateEffect(
          dlock.fanout(id, Effect.succeed(["x".repeat(5_000)]), { keep, schema }),
          5
        )
        assert.deepStrictEqual([new Set(values).size, lengths.at(-1)], [5, 0])
      })
  )
})

it("R66: A process remembers at most 16 MiB, keeps what is in use, and drops what is idle for a minute", () => {
  const known = new KnownOutcomes()
  const outcome = { run: "run", payload: `["success","${"x".repeat(2 ** 20 - 14)}"]` }
  const ids = Array.from({ length: 20 }, (_, i) => `${i}`)
  const readAt = (now: number, some: ReadonlyArray<string>) => {
    for (const id of [...some, ...some]) known.onRead(id, outcome, now)
    return ids.filter((id) => known.get(id) !== undefined)
  }
  assert.deepStrictEqual(readAt(0, ids), ids.slice(0, 16))
  assert.deepStrictEqual(readAt(1_900, ["0", "19"]), ids.slice(0, 16))
  assert.deepStrictEqual(readAt(2_000, ["19"]), ["0", "19"])
  assert.deepStrictEqual(readAt(61_800, ["19"]), ["0", "19"])
  assert.deepStrictEqual(readAt(61_900, ["19"]), ["19"])
})
