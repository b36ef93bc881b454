import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Backend, Client } from "../clients.js"
import { gone, granted, held, long, refused, target, together, waiting, within, world } from "../clients.js"

/** Time enough to send some hundred commands together. */
const brief = 250
const pastBrief = 300

const numbers = (count: number): Array<number> => Array.from({ length: count }, (_, i) => i)

/** Queues that many waiters of one permit. */
const enqueue = (client: Client, name: string, count: number, terms: { limit: number; liveness?: number }) =>
  together(numbers(count).map((i) => client.lock(`${name} ${i}`, terms)))

/** Only reads, so the store itself must serve the queue. Fails if that takes more than 1,000 round trips. */
const untilServed = (client: Client, used: number) =>
  Effect.gen(function*() {
    for (let looks = 0; (yield* client.inspect()).waiting > 0; looks++) assert.isBelow(looks, 1_000)
    assert.strictEqual((yield* client.inspect()).used, used)
  })

export const steps = ({ elapse, make, theorem }: Backend): void => {
  theorem("R22: A release grants 1,000 readers behind a writer, in order", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const limit = 1001
      yield* a.once("writer", { limit, permits: limit })
      yield* enqueue(b, "reader", 1000, { limit })
      yield* a.leave("writer")
      yield* untilServed(a, 1000)
      const events = yield* b.events
      assert.deepStrictEqual(
        events.map((event) => event._tag === "Granted" ? event.token : event._tag),
        numbers(1000).map((i) => `reader ${i}`)
      )
      const fences = events.map((event) => event._tag === "Granted" ? event.fence : 0)
      assert.deepStrictEqual(fences, Array.from(new Set(fences)).sort((x, y) => x - y))
    }))

  theorem("A refresh answers for its items, and grants a long queue", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const limit = 200
      yield* within(
        brief,
        together([
          b.once("writer", { limit, permits: limit, ttl: brief }),
          ...numbers(100).map((i) => b.lock(`reader ${i}`, { limit }))
        ])
      )
      yield* elapse(pastBrief)
      const item = { target: target(a.key), ttlMillis: long, livenessMillis: long }
      const items = ["reader 0", "unknown"].map((token) => ({ ...item, token }))
      const answers = yield* a.store.refresh({ items, subscribed: true })
      assert.deepStrictEqual(answers.map(({ _tag }) => _tag), ["Held", "Gone"])
      yield* untilServed(a, 100)
    }))

  theorem("An acquire grants a long queue, and does not overtake it", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const limit = 200
      yield* within(
        brief,
        together([
          b.once("writer", { limit, permits: limit, ttl: brief }),
          ...numbers(100).map((i) => b.lock(`reader ${i}`, { limit }))
        ])
      )
      yield* elapse(pastBrief)
      refused(yield* a.once("A", { limit, permits: 101 }))
      yield* untilServed(a, 100)
      granted(yield* a.once("A2", { limit }))
    }))

  theorem("A forced release grants a long queue", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const limit = 200
      const fence = granted(yield* a.once("writer", { limit, permits: limit }))
      yield* enqueue(b, "reader", 100, { limit })
      assert.strictEqual(yield* a.revoke(fence), 1)
      yield* untilServed(a, 100)
    }))

  theorem("A holder that lowers its permits grants a long queue", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const limit = 200
      yield* a.once("writer", { limit, permits: limit })
      yield* enqueue(b, "reader", 100, { limit })
      held(yield* a.store.lower(target(a.key), "writer", 1))
      yield* untilServed(a, 101)
    }))

  theorem(
    "A waiter gets the lock after 300 holders have expired",
    () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* world(make)
        const limit = 300
        yield* within(
          brief,
          together([
            ...numbers(300).map((i) => b.once(`B${i}`, { limit, ttl: brief })),
            b.lock("waiter", { limit, permits: limit })
          ])
        )
        yield* elapse(pastBrief)
        yield* a.store.refresh({ items: [], subscribed: true, also: [target(key)] })
        yield* untilServed(a, limit)
        held(yield* b.refresh("waiter"))
      })
  )

  theorem("An expired lease is never renewed, however many have expired", () =>
    Effect.gen(function*() {
      const { a } = yield* world(make)
      const limit = 101
      yield* within(
        brief,
        together([
          a.once("live", { limit }),
          ...numbers(100).map((i) => a.once(`A${i}`, { limit, ttl: brief }))
        ])
      )
      yield* elapse(pastBrief)
      for (const token of ["A99", "A98", "A0"]) gone(yield* a.refresh(token))
      held(yield* a.refresh("live"))
      assert.strictEqual((yield* a.inspect()).used, 1)
    }))

  theorem(
    "A request for the permits of many expired leases gets them",
    () =>
      Effect.gen(function*() {
        const { a } = yield* world(make)
        const limit = 101
        yield* within(
          brief,
          together([
            a.once("live", { limit }),
            ...numbers(100).map((i) => a.once(`A${i}`, { limit, ttl: brief }))
          ])
        )
        yield* elapse(pastBrief)
        yield* a.lock("B", { limit, permits: 100 })
        yield* untilServed(a, limit)
      })
  )

  theorem(
    "A caller is never shown an expired holder, however many dead waiters follow it",
    () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* within(
          brief,
          together([
            b.once("B", { ttl: brief, metadata: "dead" }),
            ...numbers(150).map((i) => b.lock(`B${i}`, { liveness: brief })),
            b.lock("last", { metadata: "alive" })
          ])
        )
        yield* elapse(pastBrief)
        // There is no holder until the store has reached the last waiter.
        assert.oneOf(refused(yield* c.once("C"))[0].holder?.metadata, [undefined, "alive"])
        assert.oneOf(waiting(yield* a.lock("A")).holder?.metadata, [undefined, "alive"])
        held(yield* b.refresh("last"))
        waiting(yield* a.refresh("A"))
      })
  )

  theorem(
    "R9: A waiter that has died too far back in the queue to be removed is not granted when its turn comes",
    () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        const ahead = numbers(100).map((i) => `B${i}`)
        granted(yield* a.once("A"))
        yield* together([...ahead.map((token) => b.lock(token)), b.lock("dead", { liveness: brief }), b.lock("last")])
        yield* elapse(pastBrief)
        waiting(yield* b.refresh("last"))
        yield* together(ahead.map((token) => b.leave(token)))
        yield* a.leave("A")
        assert.deepInclude(yield* a.inspect(), { used: 1, waiting: 0 })
      })
  )

  theorem("A forced release of 1,000 holders of one process notifies each of them", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const limit = 1000
      const token = (i: number) => `${String(i).padStart(8, "0")}-0000-4000-8000-000000000000`
      yield* together(numbers(1000).map((i) => b.once(token(i), { limit })))
      const { lastFence } = yield* a.inspect()
      assert.strictEqual(yield* a.revoke(lastFence), 1000)
      const told = (yield* b.events).map((event) => event._tag === "Revoked" ? event.token : event._tag)
      assert.strictEqual(told.length, 1000)
      assert.sameMembers(told, numbers(1000).map(token))
    }))
}
