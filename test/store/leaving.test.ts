/** When the store sends a leave again to write a tombstone (R15), on a server that is played. */
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RedisStore from "../../src/internal/redis/redisStore.js"
import type { Runner } from "../../src/internal/redis/runner.js"
import type { Unanswered } from "../../src/internal/redis/unanswered.js"
import { makeUnanswered } from "../../src/internal/redis/unanswered.js"

/** Releases the holder "A", whose acquire was first sent in the epoch 0. `meanwhile` runs before the first answer. */
const release = (
  epochAtFirst: number,
  meanwhile: (time: { epoch: number; millis: number }, unanswered: Unanswered) => void
) =>
  Effect.gen(function*() {
    const time = { epoch: 0, millis: 0 }
    const epoch = () => time.epoch
    const unanswered = makeUnanswered(epoch, () => time.millis, 0)
    unanswered.sent("A", 1_000)
    time.epoch = epochAtFirst
    let leaves = 0
    const used: Pick<Runner, "run"> = {
      run: (_script, input, read) => {
        input()
        if (++leaves === 1) meanwhile(time, unanswered)
        // SAFETY: this is a reply of `leave`.
        return read([0, [{ _tag: leaves === 1 ? "Holder" : "Absent" }]] as never)
      }
    }
    // SAFETY: a leave uses no other members.
    const [common, runner] = [{ commandTimeout: Duration.zero, subscriber: {} } as RedisStore.Common, used as Runner]
    const store = RedisStore.makeWith(common, { epoch, runner, unanswered })
    const [answer] = yield* store.leave([{ target: { kind: "lock", key: "k" }, token: "A" }])
    return { leaves, answer }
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
