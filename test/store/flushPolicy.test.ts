/** When the outbox sends its queue, and how large its batches are. */
import { assert, it } from "@effect/vitest"
import type { BatchKind } from "../../src/internal/redis/batch.js"
import * as Policy from "../../src/internal/redis/flushPolicy.js"

/** The state after a batch of this size was sent and answered. */
const afterBatch = (size: number, isContended: boolean, kind: BatchKind = "locks"): Policy.State => {
  const sent = Policy.sentBatch(Policy.flushed(Policy.initial(kind)), size)
  return Policy.answered(Policy.ended(sent, size), isContended)
}

/** The size at which the queue is flushed without waiting for more. */
const flushSize = (state: Policy.State, isSlow = false): number => {
  let size = 1
  while (Policy.whenToFlush(state, size, isSlow) !== "now") size++
  return size
}

it("R22: A batch has up to 32 requests, but 8 at first, after contention, or if the requests are slow", () => {
  assert.strictEqual(flushSize(Policy.initial("locks")), 8)
  for (const kind of ["locks", "flights"] as const) {
    assert.strictEqual(flushSize(Policy.flushed(afterBatch(2, false, kind))), 32)
    assert.strictEqual(flushSize(Policy.flushed(afterBatch(2, false, kind)), true), 8)
    assert.strictEqual(flushSize(Policy.flushed(afterBatch(2, true, kind))), 8)
  }
})

it("R51: After an answer, the next batch is sent as soon as it has half as many requests as were in flight", () => {
  assert.deepStrictEqual([4, 15, 16, 200].map((size) => flushSize(afterBatch(size, false))), [2, 8, 8, 32])
  assert.isAbove(flushSize(afterBatch(3, false)), 3)
})

it("R51: Only a request that follows an unanswered flush waits for the end of the turn", () => {
  const idle = Policy.initial("locks")
  const busy = Policy.sentAlone(Policy.flushed(idle), 1)
  const whens = [idle, busy, Policy.ended(busy, 1)].map((state) => Policy.whenToFlush(state, 1, false))
  assert.deepStrictEqual(whens, ["next", "afterTurn", "next"])
})

it("R51: A request for a flight or a contended lock is sent at once, unless many are in flight", () => {
  for (const state of [afterBatch(2, true), Policy.initial("flights")]) {
    assert.strictEqual(Policy.whenToFlush(state, 1, false), "now")
    assert.strictEqual(Policy.whenToFlush(Policy.flushed(state), 1, false), "afterTurn")
    assert.strictEqual(Policy.whenToFlush(Policy.sentAlone(state, 7), 1, false), "now")
    assert.strictEqual(Policy.whenToFlush(Policy.sentAlone(state, 8), 1, false), "next")
  }
})

it("R51: Two requests are worth a batch, but four if locks are contended", () => {
  const smallestBatch = (state: Policy.State) => [1, 2, 3, 4].find((count) => Policy.isWorthBatching(state, count))
  const states = [afterBatch(2, false), afterBatch(2, true), afterBatch(2, true, "flights")]
  assert.deepStrictEqual(states.map(smallestBatch), [2, 4, 2])
})

it("R51: After 32 unbatched sends, even a single request is a batch, until one finds contention", () => {
  let state = afterBatch(2, true)
  for (let sends = 0; sends < 32; sends++) {
    assert.isFalse(Policy.isWorthBatching(state, 1))
    state = Policy.sentAlone(state, 1)
  }
  assert.isTrue(Policy.isWorthBatching(state, 1))
  assert.isTrue(Policy.isWorthBatching(Policy.answered(state, false), 1))
  assert.isFalse(Policy.isWorthBatching(Policy.answered(state, true), 1))
})
