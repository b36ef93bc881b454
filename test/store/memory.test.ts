import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Memory from "../../src/internal/memory/memoryStore.js"
import { memory } from "./backends.js"
import { granted, short, waiting, world } from "./clients.js"
import { suite } from "./leases.suite.js"

suite("memory", memory, {
  theorem: (name, body) => it.effect(name, body),
  elapse: (millis) => TestClock.adjust(millis)
})

it.effect("R21: The store in memory remembers the last fence for a day after the lease, and then nothing", () =>
  Effect.gen(function*() {
    const { a, b } = yield* world(memory)
    const fence = granted(yield* a.once("A", { ttl: short }))
    yield* a.leave("A")
    yield* TestClock.adjust(86_400_000)
    assert.strictEqual((yield* b.inspect()).lastFence, fence)
    yield* TestClock.adjust(short)
    // The next look removes what has expired.
    yield* b.inspect()
    assert.strictEqual((yield* b.inspect()).lastFence, 0)
  }))

it.effect("The store in memory counts at most 200 waiters ahead, so a long queue does not slow down its heartbeats", () =>
  Effect.gen(function*() {
    const { a } = yield* world(memory)
    granted(yield* a.once("holder"))
    const answers = yield* Effect.forEach(Array(203).keys(), (i) => a.lock(`W${i}`))
    assert.deepStrictEqual(answers.slice(199).map((answer) => waiting(answer).rank), [199, 200, 200, 200])
  }))

it.effect("A layer in memory forgets a lock with its lease, and its fences still grow", () =>
  Effect.gen(function*() {
    // Time stands still, as it does under a TestClock.
    const server = yield* Memory.makeServer()
    const store = yield* server.connect("inbox")
    const last = new Map<string, number>()
    for (let i = 0; i < 1_000; i++) {
      const target = { kind: "lock", key: `key ${i % 3}` } as const
      const common = { ttlMillis: short, livenessMillis: short, isWanted: () => true, delayMillis: 0 }
      const { answer } = yield* store.acquire({
        token: `${i}`,
        claims: [{ ...target, permits: 1, limit: 1 }],
        ...{ ...common, wait: false, subscribed: true, metadata: "" }
      })
      const fence = granted(answer)
      assert.isAbove(fence, last.get(target.key) ?? -1)
      last.set(target.key, fence)
      yield* store.leave([{ target, token: `${i}` }])
      if (i % 10 === 9) yield* TestClock.adjust(short)
    }
    yield* TestClock.adjust(short)
    yield* store.inspect({ kind: "lock", key: "another" })
    yield* store.inspect({ kind: "lock", key: "another" })
    assert.strictEqual(server.locks.size, 0)
  }))

it.effect("The store in memory forgets abandoned locks at the end of their leases", () =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const store = yield* server.connect("inbox")
    const take = (key: string, ttlMillis: number) => {
      const claim = { kind: "lock", key, permits: 1, limit: 1 } as const
      const common = { ttlMillis, livenessMillis: ttlMillis, isWanted: () => true, delayMillis: 0 }
      const terms = { ...common, wait: false, subscribed: true, metadata: "" }
      return Effect.asVoid(store.acquire({ token: key, claims: [claim], ...terms }))
    }
    // They are never released.
    for (let i = 0; i < 1_000; i++) yield* take(`old ${i}`, short)
    yield* TestClock.adjust(short)
    for (let i = 0; i < 1_000; i++) yield* take(`new ${i}`, short)
    assert.strictEqual(server.locks.size, 1_000)
  }))
