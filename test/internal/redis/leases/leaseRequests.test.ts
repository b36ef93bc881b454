/** What the store sends again around a leave (R15, R47), on a server that is played. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Unanswered } from "../../../../src/internal/redis/leases/unanswered.js"
import { playStore } from "../playedLink.js"

/** Releases the holder "A", whose acquire was first sent in the epoch 0. `meanwhile` runs before the first answer. */
const release = (
  epochAtFirst: number,
  meanwhile: (time: { epoch: number; millis: number }, unanswered: Unanswered) => void
) =>
  Effect.gen(function*() {
    const { command, reply, sent, state, store, unanswered } = playStore()
    unanswered.sent("A", 1_000)
    state.epoch = epochAtFirst
    const left = yield* Effect.forkChild(store.leave([{ target: { kind: "lock", key: "k" }, token: "A" }]))
    yield* command(0)
    meanwhile(state, unanswered)
    yield* reply(0, [["Holder"]])
    yield* Effect.forkChild(reply(1, [["Absent"]]))
    const [answer] = yield* Fiber.join(left)
    return { leaves: sent.length, answer }
  })

it("R15: A tombstone outlasts the first copy of an acquire that was resent while the server's clock was unknown", () => {
  const { state, unanswered } = playStore()
  unanswered.sent("A", 9_000)
  state.epoch++
  unanswered.sent("A", 1_000)
  assert.strictEqual(unanswered.tombstoneUntil("A"), 9_000)
})

it.effect("R15, R45: A leave that needs a tombstone by the time of its answer is sent again, and proves no loss", () =>
  Effect.gen(function*() {
    const released = yield* release(0, (time) => time.epoch++)
    assert.deepStrictEqual(released, { leaves: 2, answer: { _tag: "Left", was: "Unsure" } })
  }))

it.effect("R45: A leave whose tombstone is no longer needed is not sent again, because that would look like a loss", () =>
  Effect.gen(function*() {
    const released = yield* release(1, (time, unanswered) => {
      time.millis = 2_000
      unanswered.sent("B", 3_000)
    })
    assert.deepStrictEqual(released, { leaves: 1, answer: { _tag: "Left", was: "Holder" } })
  }))

it.effect("R47: An acquire that was refused for being late is not sent again after its leave", () =>
  Effect.gen(function*() {
    const { names, reply, sent, store } = playStore()
    const claims = [{ kind: "lock", key: "k", permits: 1, limit: 1 }] as const
    const terms = { ttlMillis: 1, livenessMillis: 1, delayMillis: 0, wait: false, subscribed: true, metadata: "" }
    const acquired = store.acquire({ token: "A", isWanted: () => sent.length === 0, claims, ...terms })
    yield* Effect.forkChild(Effect.andThen(reply(0, "Late"), reply(1, "Late")))
    yield* Effect.flip(acquired)
    assert.deepStrictEqual(names(), ["acquire"])
  }))
