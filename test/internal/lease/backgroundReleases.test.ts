/** R57 (background releases): an acquire can overtake the release of its own process, as on a quorum. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { AcquireAnswer } from "../../../src/internal/port/store.js"
import { granted, holding, settleFibers, wasHeld } from "./fakeStore.js"

const refused: AcquireAnswer = { _tag: "Refused", blockers: [{ key: "k", holder: undefined }] }

/** A call that only tries, and was refused while the release of the last one had no answer. */
const overtaken = Effect.gen(function*() {
  const hands = yield* holding
  yield* hands.engine.releaseInBackground(hands.lease, Effect.die)
  const release = yield* hands.leave.next
  const call = yield* hands.start({ waits: false })
  return { ...hands, call, release, first: yield* hands.acquire.next }
})

it.effect("R57: A refused call tries again when the release has its answer, and not before", () =>
  Effect.scoped(Effect.gen(function*() {
    const { acquire, call, first, release } = yield* overtaken
    first.reply(refused)
    yield* settleFibers
    assert.isEmpty(acquire.calls)
    release.reply([wasHeld])
    ;(yield* acquire.next).reply(granted(8))
    assert.strictEqual((yield* Fiber.join(call)).state._tag, "Held")
  })))

it.effect("R57: It tries again only once, also if the release was answered first", () =>
  Effect.scoped(Effect.gen(function*() {
    const { acquire, call, first, release } = yield* overtaken
    release.reply([wasHeld])
    yield* settleFibers
    first.reply(refused)
    ;(yield* acquire.next).reply(refused)
    assert.strictEqual((yield* Effect.flip(Fiber.join(call))).reason, "Held")
  })))

it.effect("R57: After the release has its answer, a refusal is final", () =>
  Effect.scoped(Effect.gen(function*() {
    const { acquire, engine, lease, leave, start } = yield* holding
    yield* engine.releaseInBackground(lease, Effect.die)
    ;(yield* leave.next).reply([wasHeld])
    yield* settleFibers
    const call = yield* start({ waits: false })
    ;(yield* acquire.next).reply(refused)
    assert.strictEqual((yield* Effect.flip(Fiber.join(call))).reason, "Held")
  })))
