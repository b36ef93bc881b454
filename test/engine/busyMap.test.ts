import { assert, it } from "@effect/vitest"
import { BusyMap } from "../../src/internal/helpers.js"

it("A busy map keeps its entries, and their order, while thousands of others come and go", () => {
  const [busy, plain] = [new BusyMap<number, string>(), new Map<number, string>()]
  for (let key = 0; key < 10_000; key++) {
    for (const map of [busy, plain]) {
      map.set(key, String(key))
      if (key % 1_000 !== 0) map.delete(key - 10)
    }
  }
  assert.deepStrictEqual([...busy], [...plain])
  assert.strictEqual(busy.size, plain.size)
})

it("A loop that empties a busy map meets each entry once", () => {
  const busy = new BusyMap<number, number>()
  const keys = Array.from({ length: 5_000 }, (_, key) => key)
  for (const key of keys) busy.set(key, key)
  const met: Array<number> = []
  for (const key of busy.values()) {
    met.push(key)
    busy.delete(key)
  }
  assert.deepStrictEqual(met, keys)
  assert.strictEqual(busy.size, 0)
})
