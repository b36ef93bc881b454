/** Releasing one holder of a semaphore that has thousands. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { vi } from "vitest"
import * as Memory from "../../src/internal/memory/memoryStore.js"
import type { Store, Target } from "../../src/internal/port/store.js"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import { redisUrl } from "../support/needs.js"
import { connectRedis, keysOf, send } from "./backends.js"

const fill = (store: Store, count: number) =>
  Effect.gen(function*() {
    const target: Target = { kind: "semaphore", key: randomUUID() }
    const claims = [{ ...target, permits: 1, limit: count }]
    const terms = {
      ttlMillis: 60_000,
      livenessMillis: 60_000,
      isWanted: () => true,
      delayMillis: 0,
      wait: false,
      subscribed: false
    }
    const fences = yield* Effect.forEach(
      Array.from({ length: count }, (_, i) => `holder${i}`),
      (token) =>
        Effect.map(store.acquire({ ...terms, claims, token, metadata: "" }), ({ answer }) => {
          assert(answer._tag === "Granted")
          return answer.fences[0]!
        }),
      { concurrency: 32 }
    )
    return { target, fences }
  })

it.live("R17, R22: Redis searches for one fence in short steps, and revokes no other holder", () =>
  Effect.scoped(Effect.gen(function*() {
    const { client, store } = yield* connectRedis(redisUrl())
    const { fences, target } = yield* fill(store, 1_000)
    const last = Math.max(...fences)
    const input = { keys: keysOf(target), fence: last, from: last, asks: false, after: "" }
    const [, first] = yield* Effect.promise(() => send(client, Lua.revoke, input))
    assert.deepStrictEqual([first.holders, first.next !== ""], [0, true])

    // Leases that are renewed together end in the same millisecond, and these are more than one step reads.
    const items = Array.from({ length: 600 }, (_, i) => ({
      target,
      token: `holder${100 + i}`,
      ttlMillis: 90_000,
      livenessMillis: 0
    }))
    yield* store.refresh({ items, subscribed: false })
    const chosen = fences.filter((_, i) => i % 37 === 0)
    for (const fence of chosen) {
      assert.strictEqual(yield* store.revoke(target, fence, false, fence), 1)
      assert.strictEqual(yield* store.revoke(target, fence, false, fence), 0)
    }
    const { holders } = yield* store.inspect(target)
    assert.sameMembers(holders.map(({ fence }) => fence), fences.filter((fence) => !chosen.includes(fence)))
  })))

it.effect("The store in memory releases or revokes one holder without reading the others", () =>
  Effect.scoped(Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const store = yield* server.connect("inbox")
    const { fences, target } = yield* fill(store, 100)
    const { holders } = [...server.locks.values()][0]!
    const scans = [
      vi.spyOn(holders, "values"),
      vi.spyOn(holders, "entries"),
      vi.spyOn(holders, "forEach"),
      vi.spyOn(holders, Symbol.iterator)
    ]
    assert.deepStrictEqual(yield* store.leave([{ target, token: "holder7" }]), [{ _tag: "Left", was: "Holder" }])
    assert.strictEqual(yield* store.revoke(target, fences[50]!, false, fences[50]), 1)
    assert.strictEqual(holders.size, 98)
    assert.deepStrictEqual(scans.map(({ mock }) => mock.calls.length), [0, 0, 0, 0])
  })))
