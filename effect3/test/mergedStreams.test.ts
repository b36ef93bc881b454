/** What docs/effect.md says of scoped locks in merged streams. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Dlock } from "../../src/index.js"
import { untilFree } from "../../test/support/processes.js"
import { runForkedFibers } from "../../test/support/until.js"

const short = Stream.scoped(Effect.asVoid(Dlock.lock("short")))

/** Reports whether the lock of the short stream is held after that stream has ended, while the other goes on. */
const isStillHeld = (merged: typeof short, settle: Effect.Effect<unknown, never, Dlock.Dlock>) =>
  Effect.gen(function*() {
    const pull = yield* Stream.toPull(merged)
    yield* pull
    yield* Effect.forkScoped(pull)
    yield* settle
    return (yield* Dlock.inspect("short")).used > 0
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory))

it.live("`Stream.merge` keeps the lock of a side that has ended, and `mergeAll` releases it", () =>
  Effect.gen(function*() {
    assert.isTrue(yield* isStillHeld(Stream.merge(short, Stream.never), runForkedFibers))
    const released = Effect.flatMap(Dlock.Dlock, (dlock) => untilFree(dlock, "short"))
    assert.isFalse(yield* isStillHeld(Stream.mergeAll([short, Stream.never], { concurrency: 2 }), released))
  }))
