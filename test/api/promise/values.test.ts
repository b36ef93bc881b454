/** Results that contain more than JSON, of which each caller gets a copy. */
import { it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { copyOf, measuredCopyOf } from "../../../src/internal/flight/copy.js"
import { sharedRedis } from "../../support/needs.js"
import { row } from "../fanout/values.suite.js"
import { test } from "./support.js"

test("Each caller has its own dates, bytes and collections", async ({ a, key }) => {
  const [mine, other] = await Promise.all([a.fanout(key, row), a.fanout(key, row)])
  for (const date of [mine.at, ...[...mine.byDay].flatMap(([day, { at }]) => [day, at])]) date.setTime(0)
  for (const bytes of [mine.photo, mine.raw]) bytes.fill(1)
  for (const tag of mine.tags) tag.name = "changed"
  for (const collection of [mine.byDay, mine.tags]) collection.clear()
  assert.deepEqual(other, row())
})

it("Bytes and the items of collections count towards the pacing of copies", () => {
  const numbers = Array.from({ length: 1_000 }, (_, i) => i)
  for (const result of [Buffer.alloc(32_000), new Set(numbers), new Map(numbers.entries())]) {
    assert.ok(measuredCopyOf(result).size >= 1_000)
  }
})

it.each<[string, (inner: unknown) => unknown]>([
  ["arrays", (inner) => [inner]],
  ["objects", (inner) => ({ inner })],
  ["sets", (inner) => new Set([inner])],
  ["maps", (inner) => new Map([[inner, 1]])]
])("Any depth of %s gives a value or a FanoutError", async (_, wrap) => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const nested = (length: number) => Array.from({ length }).reduce(wrap, new Date(5))
  assert.deepEqual(await locks.fanout("id", () => nested(10)), nested(10))
  for (const depth of [1_000, 1_800, 2_600, 4_000, 20_000]) {
    await locks.fanout("id", () => nested(depth)).catch((error) => assert.ok(error instanceof DlockPromise.FanoutError))
  }
  // Which step runs out of stack first depends on the runtime, and the copy has no way to fail.
  assert.doesNotThrow(() => copyOf(nested(20_000)))
})

it.each([
  ["an unknown tag", `["Temporal",5]`],
  ["too many levels", `${`["Set",`.repeat(50_000)}1${"]".repeat(50_000)}`]
])("A cached result with %s is a miss, and other ids are still hits", async (_, damaged) => {
  const options = { ...sharedRedis(), prefix: randomUUID() }
  const cached = async (time: number) => {
    await using locks = DlockPromise.make(options)
    return await Promise.all(["a", "b"].map((id) => locks.fanout(id, () => new Date(time), { keep: "1 hour" })))
  }
  await cached(5)
  const admin = new Redis(options.url)
  for (const key of await admin.keys(`${options.prefix}:flight:{a}*`)) {
    if (await admin.type(key) !== "hash") continue
    for (const [field, text] of Object.entries(await admin.hgetall(key))) {
      await admin.hset(key, field, text.replace(`["Date",5]`, damaged))
    }
  }
  admin.disconnect()
  assert.deepEqual(await cached(6), [new Date(6), new Date(5)])
})
