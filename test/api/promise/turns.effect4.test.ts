/** Only on Effect 4 does `DlockPromise` schedule its fibers itself. */
import { assert, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"

it("A long queue of calls lets the event loop turn, but not after each call", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  let turns = 0
  const count = () => {
    turns++
    immediate = setImmediate(count)
  }
  let immediate = setImmediate(count)
  const seen = await Promise.all(Array.from({ length: 600 }, () => locks.withLock("k", () => turns)))
  clearImmediate(immediate)
  assert.isAbove(new Set(seen).size, 1)
  assert.isBelow(new Set(seen).size, 100)
})
