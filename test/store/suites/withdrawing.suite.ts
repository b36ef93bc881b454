/** `withdraw`, which the stores on a single Redis and on a cluster have (R74). */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Backend, Client } from "../clients.js"
import { long, pastShort, short, target, world } from "../clients.js"

const withdraw = ({ key, store }: Client, ...tokens: ReadonlyArray<string>) => {
  const items = tokens.map((token) => ({ target: target(key), token, ttlMillis: 2 * long, livenessMillis: long }))
  return store.withdraw!({ items, subscribed: true })
}

export const withdrawing = ({ elapse, make, theorem }: Backend): void => {
  theorem(
    "R74: A withdrawal renews a token that was granted, and removes a waiter. A copy does the same",
    () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.once("A")
        for (const token of ["B", "C", "D"]) yield* b.lock(token)
        yield* a.leave("A")
        for (let copy = 0; copy < 2; copy++) {
          const [granted, waiter] = yield* withdraw(b, "B", "C")
          assert(granted?._tag === "Held")
          assert.isAbove(granted.remainingMillis, long)
          assert.deepStrictEqual(waiter, { _tag: "Gone" })
          assert.deepInclude(yield* a.inspect(), { used: 1, waiting: 1, lastFence: granted.fence })
        }
        yield* b.leave("B")
        assert.deepStrictEqual((yield* withdraw(b, "B", "D")).map(({ _tag }) => _tag), ["Gone", "Held"])
      })
  )

  theorem("R74, R9: A withdrawal grants free permits to the waiters behind it", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      yield* a.once("A", { limit: 2 })
      yield* b.lock("B", { limit: 2, permits: 2 })
      yield* c.lock("C", { limit: 2 })
      yield* withdraw(b, "B")
      assert.deepInclude(yield* a.inspect(), { used: 2, waiting: 0 })
    }))

  theorem(
    "R74, R48: A late withdrawal neither restores an expired lease nor ends its delay",
    () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.once("A", { ttl: short, delay: long })
        yield* elapse(pastShort)
        assert.deepStrictEqual(yield* withdraw(a, "A"), [{ _tag: "Gone" }])
        assert.strictEqual((yield* b.once("B"))._tag, "Refused")
      })
  )
}
