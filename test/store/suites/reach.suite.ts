import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Backend } from "../clients.js"
import { granted, held, pastShort, refused, short, together, waiting, within, world } from "../clients.js"

export const reach = ({ elapse, make, theorem }: Backend): void => {
  theorem(
    "G9: A waiter without a subscription gets the lock in its turn, and learns it with a refresh",
    () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* a.once("A")
        yield* b.lock("B", { subscribed: false })
        yield* c.lock("C")
        yield* b.process.deafen
        yield* a.leave("A")
        held(yield* b.refresh("B", { subscribed: false }))
        waiting(yield* c.refresh("C"))
        assert.deepStrictEqual(yield* c.events, [])
      })
  )

  theorem(
    "A waiter that says that it is not subscribed gets no message, even if one could reach it",
    () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.once("A")
        yield* b.lock("B", { subscribed: false })
        yield* a.leave("A")
        assert.strictEqual((yield* a.inspect()).used, 1)
        assert.deepStrictEqual(yield* b.events, [])
      })
  )

  theorem(
    "A waiter that no message can reach is passed over, and the next one is granted the lock",
    () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* a.once("A")
        yield* b.lock("B")
        yield* c.lock("C")
        yield* b.process.deafen
        yield* a.leave("A")
        const { fence } = held(yield* c.refresh("C"))
        assert.deepStrictEqual(yield* c.events, [{ _tag: "Granted", token: "C", fence }])
      })
  )

  theorem("R7: The answer to a leave notifies a waiter of the same process of its grant", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A1")
      yield* a.lock("A2", { subscribed: false })
      yield* a.lock("A3")
      yield* b.lock("B")
      yield* a.leave("A1")
      const second = held(yield* a.refresh("A2"))
      assert.deepStrictEqual(yield* a.events, [{ _tag: "Granted", token: "A2", fence: second.fence }])
      yield* a.process.deafen
      yield* a.leave("A2")
      held(yield* a.refresh("A3"))
      waiting(yield* b.refresh("B"))
    }))

  theorem(
    "R7: The answer to a leave that finds nothing notifies no waiter, as it can belong to a copy",
    () =>
      Effect.gen(function*() {
        const { a } = yield* world(make)
        yield* within(short, together([a.once("A1", { ttl: short }), a.lock("A2")]))
        yield* a.process.deafen
        yield* elapse(pastShort)
        yield* a.leave("other")
        assert.strictEqual((yield* a.inspect()).used, 0)
        held(yield* a.refresh("A2"))
      })
  )

  theorem("G13: A waiter that was passed over keeps its place before later ones", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      yield* a.once("A")
      yield* b.lock("B")
      yield* c.lock("C1")
      yield* c.lock("C2")
      yield* b.process.deafen
      yield* a.leave("A")
      held(yield* c.refresh("C1"))
      assert.strictEqual(waiting(yield* b.refresh("B", { subscribed: false })).rank, 0)
      assert.strictEqual(waiting(yield* c.refresh("C2")).rank, 1)
      yield* c.leave("C1")
      held(yield* b.refresh("B", { subscribed: false }))
      waiting(yield* c.refresh("C2"))
    }))

  theorem("A waiter that was passed over gets a free lock with its refresh", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A")
      yield* b.lock("B")
      yield* b.process.deafen
      yield* a.leave("A")
      assert.strictEqual((yield* a.inspect()).used, 0)
      held(yield* b.refresh("B"))
    }))

  theorem("A waiter that was passed over does not keep a free lock from other callers", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      yield* a.once("A")
      yield* b.lock("B")
      yield* b.process.deafen
      yield* a.leave("A")
      granted(yield* c.once("C"))
      assert.strictEqual(waiting(yield* b.refresh("B", { subscribed: false })).rank, 0)
    }))

  theorem("A waiter that was passed over can leave", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      yield* a.once("A")
      yield* b.lock("B")
      yield* b.process.deafen
      yield* a.leave("A")
      yield* b.leave("B")
      granted(yield* c.once("C"))
      yield* c.leave("C")
      assert.deepInclude(yield* c.inspect(), { used: 0, waiting: 0 })
    }))

  theorem("A refresh decides whether the next grant sends a message", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      yield* a.once("A")
      yield* b.lock("B")
      yield* c.lock("C", { subscribed: false })
      waiting(yield* b.refresh("B", { subscribed: false }))
      waiting(yield* c.refresh("C", { subscribed: true }))
      yield* a.leave("A")
      yield* a.leave("B")
      assert.deepStrictEqual(yield* b.events, [])
      const { fence } = held(yield* c.refresh("C"))
      assert.deepStrictEqual(yield* c.events, [{ _tag: "Granted", token: "C", fence }])
    }))

  theorem("A holder is not affected when no message can reach it", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const fence = granted(yield* a.once("A"))
      yield* a.process.deafen
      refused(yield* b.once("B"))
      assert.strictEqual(held(yield* a.refresh("A")).fence, fence)
    }))
}
