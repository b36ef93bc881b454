/** The error of a command that finds no server of a cluster in time. */
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../../src/DlockError.js"
import { Router } from "../../../../src/internal/redis/cluster/router.js"
import { classify, slotUnassigned } from "../../../../src/internal/redis/connection/classify.js"
import type { Failure } from "../../../../src/internal/redis/connection/classify.js"
import { layerClosed } from "../../../../src/internal/redis/connection/failures.js"
import { playStore } from "../playedLink.js"

class OneStore extends Router {
  override isClosed = false

  storeOf() {
    return playStore().store
  }
}

/** The first attempt fails, and the next is never answered. */
const errorAfter = (failure: Failure, { isClosed = false, millisLeft = 0 }) =>
  Effect.gen(function*() {
    const router = new OneStore(Duration.millis(millisLeft), () => 0, { graces: undefined, onMoved: () => {} })
    router.isClosed = isClosed
    const failed = Effect.fail(new BackendError({ operation: "acquire", ...failure }))
    const call = yield* Effect.forkChild(Effect.flip(router.run(0, (_, isFirst) => isFirst ? failed : Effect.never)))
    yield* TestClock.adjust(1_000)
    return yield* Fiber.join(call)
  })

const moved = classify(new Error("MOVED 1 host:1"))

it.effect.each(
  [
    ["its server's store was closed at the deadline", slotUnassigned, 0, "NotApplied"],
    ["that store had already sent it", { ...slotUnassigned, outcome: "Unknown" }, 0, "Unknown"],
    ["its server's store was closed, and the next is silent", slotUnassigned, 100, "Unknown"],
    ["it was redirected to a silent server", moved, 100, "Unknown"]
  ] as const
)("A command reports a slot without a server if %s", ([, failure, millisLeft, expected]) =>
  Effect.gen(function*() {
    const { cause, outcome, reason } = yield* errorAfter(failure, { millisLeft })
    assert.deepStrictEqual([reason, outcome, cause], ["Unreachable", expected, slotUnassigned.cause])
  }))

it.effect("A command reports a closed layer if that is true", () =>
  Effect.gen(function*() {
    for (const failure of [layerClosed, slotUnassigned]) {
      assert.include((yield* errorAfter(failure, { isClosed: true })).message, "the Dlock layer is closed")
    }
  }))
