/** When the outbox sends its queue, and how large its batches are. */
import { assert, it } from "@effect/vitest"
import type { BatchKind } from "../../../../src/internal/redis/sending/batch.js"
import { FlushPolicy } from "../../../../src/internal/redis/sending/flushPolicy.js"

const flushed = (policy: FlushPolicy): FlushPolicy => {
  policy.onFlush()
  return policy
}

/** The policy after a batch of this size was sent and answered. */
const afterBatch = (size: number, isContended: boolean, kind: BatchKind = "locks"): FlushPolicy => {
  const policy = flushed(new FlushPolicy(kind))
  policy.onSentBatch(size)
  policy.onEnd(size)
  policy.onBatchReply(isContended)
  return policy
}

/** The size at which the queue is flushed without waiting for more. */
const flushSize = (policy: FlushPolicy, isSlow = false): number => {
  let size = 1
  while (policy.whenToFlush(size, isSlow) !== "now") size++
  return size
}

it("R22: A batch has up to 32 requests, but 8 at first, after contention, or if the requests are slow", () => {
  assert.strictEqual(flushSize(new FlushPolicy("locks")), 8)
  for (const kind of ["locks", "flights"] as const) {
    assert.strictEqual(flushSize(flushed(afterBatch(2, false, kind))), 32)
    assert.strictEqual(flushSize(flushed(afterBatch(2, false, kind)), true), 8)
    assert.strictEqual(flushSize(flushed(afterBatch(2, true, kind))), 8)
  }
})

it("R51: After an answer, the next batch is sent as soon as it has half as many requests as were in flight", () => {
  assert.deepStrictEqual([4, 15, 16, 200].map((size) => flushSize(afterBatch(size, false))), [2, 8, 8, 32])
  assert.isAbove(flushSize(afterBatch(3, false)), 3)
})

it("R51: Only a request that follows an unanswered flush waits for the end of the turn", () => {
  const policy = new FlushPolicy("locks")
  assert.strictEqual(policy.whenToFlush(1, false), "next")
  flushed(policy).onSentAlone(1)
  assert.strictEqual(policy.whenToFlush(1, false), "afterTurn")
  policy.onEnd(1)
  assert.strictEqual(policy.whenToFlush(1, false), "next")
})

it("R51: A request for a flight or a contended lock is sent at once, unless many are in flight", () => {
  for (const policy of [afterBatch(2, true), new FlushPolicy("flights")]) {
    assert.strictEqual(policy.whenToFlush(1, false), "now")
    policy.onSentAlone(7)
    assert.strictEqual(policy.whenToFlush(1, false), "now")
    policy.onSentAlone(1)
    assert.strictEqual(policy.whenToFlush(1, false), "next")
    policy.onEnd(8)
    assert.strictEqual(flushed(policy).whenToFlush(1, false), "afterTurn")
  }
})

it("R51: Two requests are worth a batch, but four if locks are contended", () => {
  const smallestBatch = (policy: FlushPolicy) => [1, 2, 3, 4].find((count) => policy.isWorthBatching(count))
  const policies = [afterBatch(2, false), afterBatch(2, true), afterBatch(2, true, "flights")]
  assert.deepStrictEqual(policies.map(smallestBatch), [2, 4, 2])
})

it("R51: After 32 unbatched sends, even a single request is a batch, until one finds contention", () => {
  const policy = afterBatch(2, true)
  for (let sends = 0; sends < 32; sends++) {
    assert.isFalse(policy.isWorthBatching(1))
    policy.onSentAlone(1)
  }
  assert.isTrue(policy.isWorthBatching(1))
  policy.onBatchReply(false)
  assert.isTrue(policy.isWorthBatching(1))
  policy.onBatchReply(true)
  assert.isFalse(policy.isWorthBatching(1))
})
