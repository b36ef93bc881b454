/** R19 (secret tokens): processes that are restored from one snapshot draw the same random numbers. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { onTestFinished, vi } from "vitest"
import { clientOf, redis, serve, test } from "../../support/faults.js"
import { until } from "../../support/until.js"

/** Returns a function that makes the same UUIDs come again. */
const mockUuids = (uuidOf: (index: number) => string) => {
  let index = 0
  // SAFETY: a program's mock need not return UUIDs.
  const spy = vi.spyOn(globalThis.crypto, "randomUUID").mockImplementation(() => uuidOf(index++) as never)
  onTestFinished(() => spy.mockRestore())
  return Effect.sync(() => index = 0)
}

const uuids = Array.from({ length: 100 }, () => randomUUID())

for (
  const [name, uuidOf] of [
    ["the same UUIDs", (index: number) => uuids[index]!],
    ["a mock that counts", (index: number) => `mocked-uuid-${index}`]
  ] as const
) {
  test(`R19: Two layers that open with ${name} exclude each other, and have their own inboxes`, () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      // What a process draws only once must not tell the two apart.
      yield* Effect.scoped(Effect.flatMap(serve(url), ({ dlock }) => dlock.withLock(Effect.void, "warm")))
      const restore = mockUuids(uuidOf)
      const copy = Effect.andThen(restore, serve(url, { ttl: "1 minute" }))
      const [first, second] = [(yield* copy).dlock, (yield* copy).dlock]

      yield* Effect.andThen(restore, first.lock("k"))
      assert.strictEqual(
        (yield* Effect.andThen(restore, Effect.flip(second.lock("k", { wait: 0 }))))._tag,
        "LockAcquisitionError"
      )

      let runs = 0
      const job = Effect.andThen(Effect.sync(() => runs++), Effect.never)
      for (const dlock of [first, second]) {
        yield* Effect.andThen(restore, Effect.forkScoped(dlock.fanout("id", job)))
        yield* until(() => runs > 0)
      }
      yield* until(() => Effect.runPromise(first.inspect("id", "flight")), ({ followers }) => followers === 1)

      const admin = yield* clientOf(url)
      yield* until(() => admin.pubsub("CHANNELS"), (channels) => channels.length === 2)
    }))
}
