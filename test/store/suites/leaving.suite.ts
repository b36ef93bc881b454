import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Backend, Client } from "../clients.js"
import {
  almost,
  gone,
  granted,
  held,
  long,
  pastShort,
  refused,
  short,
  target,
  together,
  waiting,
  within,
  world
} from "../clients.js"

export const leaving = ({ elapse, make, theorem }: Backend): void => {
  theorem("A lock is free after its holder has left", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A")
      yield* a.leave("A")
      gone(yield* a.refresh("A"))
      granted(yield* b.once("B"))
    }))

  theorem("A repeated leave changes nothing", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A")
      yield* b.lock("B")
      yield* a.leave("A")
      yield* a.leave("A")
      yield* a.leave("A", "A")
      held(yield* b.refresh("B"))
      assert.strictEqual((yield* b.inspect()).used, 1)
      refused(yield* a.once("A2"))
    }))

  theorem("A leave with another token releases nothing", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A")
      yield* b.lock("B")
      yield* b.leave("other", "")
      held(yield* a.refresh("A"))
      waiting(yield* b.refresh("B"))
    }))

  theorem("G6: A late leave of a former holder does not affect the present one", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      yield* within(short, together([a.once("A", { ttl: short }), a.lock("B")]))
      yield* elapse(pastShort)
      const { fence } = held(yield* b.refresh("B"))
      yield* a.leave("A")
      assert.strictEqual(held(yield* b.refresh("B")).fence, fence)
      refused(yield* c.once("C"))
    }))

  theorem("Any process that knows a token can leave for it", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A")
      yield* b.leave("A")
      granted(yield* b.once("B"))
    }))

  theorem("R45: A leave says whether the token was a holder, a waiter or unknown", () =>
    Effect.gen(function*() {
      const { a, b, c, key } = yield* world(make)
      const leave = (...tokens: ReadonlyArray<string>) =>
        Effect.map(
          a.store.leave(tokens.map((token) => ({ target: target(key), token }))),
          (answer) => answer.map((one) => one._tag === "Left" ? one.was : one._tag)
        )
      yield* a.once("A")
      yield* b.lock("B")
      yield* c.lock("C")
      assert.deepStrictEqual(yield* leave("C"), ["Waiter"])
      assert.deepStrictEqual(yield* leave("A"), ["Holder"])
      assert.deepStrictEqual(yield* leave("A"), ["Absent"])
      assert.deepStrictEqual(yield* leave("other", "B"), ["Absent", "Holder"])
      yield* within(short, together([a.once("A2", { ttl: short }), a.lock("B2", { liveness: short })]))
      yield* elapse(pastShort)
      assert.deepStrictEqual(yield* leave("A2", "B2"), ["Absent", "Absent"])
    }))

  /** A key that stays reserved for that long after its holder has left. */
  const keep = (client: Client, token: string, reserveMillis: number) =>
    Effect.map(
      client.store.leave([{ target: target(client.key), token, reserveMillis }]),
      (answer) => assert.deepStrictEqual(answer, [{ _tag: "Left", was: "Holder" }])
    )

  theorem(
    "A reserved key blocks other callers for exactly that long, whatever arrives late",
    () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* a.once("A")
        yield* b.lock("B")
        yield* keep(a, "A", 30_000)
        yield* keep(a, "A", 50_000)
        const { remainingMillis } = held(yield* a.refresh("A"))
        almost(remainingMillis, 30_000)
        almost(held(yield* a.refresh("A", { ttl: long })).remainingMillis, 30_000)
        yield* a.once("A", { ttl: long })
        almost(held(yield* a.refresh("A")).remainingMillis, 30_000)
        refused(yield* c.once("C"))
        waiting(yield* within(short, Effect.andThen(keep(a, "A", short), b.refresh("B"))))
        yield* elapse(pastShort)
        held(yield* b.refresh("B"))
      })
  )

  theorem("A key is never reserved for longer than its lease lasts, nor for a waiter", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A", { ttl: 30_000 })
      yield* keep(a, "A", long)
      almost(held(yield* a.refresh("A", { ttl: 1 })).remainingMillis, 30_000)
      yield* b.lock("B")
      const answer = yield* b.store.leave([{ target: target(b.key), token: "B", reserveMillis: long }])
      assert.deepStrictEqual(answer, [{ _tag: "Left", was: "Waiter" }])
      assert.strictEqual((yield* a.inspect()).waiting, 0)
    }))

  theorem(
    "A reserved key is free at once after a request or a forced release, without a message",
    () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        for (const asks of [true, false]) {
          const token = `A ${asks}`
          const fence = granted(yield* a.once(token))
          yield* keep(a, token, 30_000)
          assert.strictEqual(yield* b.revoke(fence, asks), 1)
          gone(yield* a.refresh(token))
          assert.lengthOf((yield* b.inspect()).holders, 0)
        }
        assert.deepStrictEqual(yield* a.events, [])
      })
  )

  /** The lease of a holder that has lost it. */
  const lose = (client: Client, token: string) =>
    Effect.map(
      client.store.leave([{ target: target(client.key), token, wasLost: true }]),
      (answer) => answer.map((one) => one._tag === "Left" ? one.was : one._tag)
    )

  theorem(
    "R48: An expired lease with a delay blocks others for that long, whatever its holder sends",
    () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        const fence = granted(yield* within(short, a.once("A", { ttl: short, delay: 30_000, metadata: "host 1" })))
        yield* elapse(pastShort)
        gone(yield* a.refresh("A"))
        gone(yield* a.once("A"))
        yield* a.leave("A")
        assert.deepStrictEqual(yield* lose(a, "A"), ["Absent"])
        const [{ holder }] = refused(yield* b.once("B"))
        almost(holder?.endsMillis, 30_000)
        assert.deepInclude(holder, { fence, metadata: "host 1", shutBy: "lockDelay" })
        assert.strictEqual(waiting(yield* c.lock("C")).holder?.shutBy, "lockDelay")
        const { holders: [seen], used } = yield* b.inspect()
        assert.strictEqual(used, 1)
        assert.strictEqual(seen?.remainingMillis, 0)
        almost(seen?.delayMillis, 30_000)
        assert.strictEqual(yield* b.revoke(fence), 1)
        held(yield* c.refresh("C"))
      })
  )

  theorem("R48: A delay ends at its time", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* within(short, together([a.once("A", { ttl: 1, delay: short }), a.lock("A2")]))
      yield* elapse(pastShort)
      held(yield* a.refresh("A2"))
      refused(yield* b.once("B"))
    }))

  theorem("R48: A lease with a delay that is released in time has no delay", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A", { delay: long })
      almost(held(yield* a.refresh("A")).remainingMillis, long)
      yield* a.leave("A")
      granted(yield* b.once("B", { delay: long }))
      yield* a.lock("A2")
      yield* b.leave("B")
      held(yield* a.refresh("A2"))
    }))

  theorem(
    "R48: The delay of a lost lease begins at once, and without a delay the lock is free",
    () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.once("A", { delay: 30_000 })
        assert.deepStrictEqual(yield* lose(a, "A"), ["Holder"])
        gone(yield* a.refresh("A"))
        almost(refused(yield* b.once("B"))[0].holder?.endsMillis, 30_000)
        yield* a.revoke((yield* b.inspect()).lastFence)
        yield* a.once("A2")
        assert.deepStrictEqual(yield* lose(a, "A2"), ["Holder"])
        granted(yield* b.once("B2"))
      })
  )

  theorem("R48: A grant out of the queue has the delay that was requested", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      yield* a.once("A")
      yield* within(short, together([b.lock("B", { liveness: short, delay: 30_000 }), b.leave("A")]))
      yield* elapse(pastShort)
      gone(yield* b.refresh("B"))
      almost(refused(yield* c.once("C"))[0].holder?.endsMillis, 30_000)
    }))

  theorem("G12, R48: Permits stay unavailable for their own delay only", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const terms = { limit: 3 }
      yield* within(
        short,
        together([a.once("A1", terms), a.once("A2", { ...terms, ttl: short, permits: 1, delay: 30_000 })])
      )
      yield* elapse(pastShort)
      refused(yield* b.once("B", { ...terms, permits: 2 }))
      granted(yield* b.once("B1", terms))
      assert.strictEqual((yield* b.inspect()).used, 3)
      // Only a holder can lower its permits.
      gone(yield* a.store.lower(target(a.key), "A2", 1))
    }))

  theorem("Several holders and waiters leave in one step", () =>
    Effect.gen(function*() {
      const { a, b, c, key } = yield* world(make)
      const terms = { limit: 2 }
      for (const token of ["A1", "A2"]) yield* a.once(token, terms)
      yield* a.lock("A3", terms)
      yield* b.lock("B", terms)
      yield* c.once("C", { key: `${key}-other` })
      yield* c.store.leave([
        { target: target(key), token: "A3" },
        { target: target(`${key}-other`), token: "C" },
        { target: target(key), token: "A1" },
        { target: target(key), token: "A2" }
      ])
      held(yield* b.refresh("B"))
      assert.deepInclude(yield* b.inspect(), { used: 1, waiting: 0 })
      assert.lengthOf((yield* b.inspect(`${key}-other`)).holders, 0)
      assert.deepStrictEqual(yield* a.events, [])
    }))

  theorem("A forced release ends the leases up to the given fence, and no later one", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const terms = { limit: 4 }
      const fences: Array<number> = []
      for (const token of ["A1", "A2", "A3", "A4"]) fences.push(granted(yield* a.once(token, terms)))
      assert.strictEqual(yield* b.revoke(0), 0)
      assert.strictEqual(yield* b.revoke(fences[0]! - 1), 0)
      assert.strictEqual(yield* b.revoke(fences[1]!), 2)
      gone(yield* a.refresh("A1"))
      gone(yield* a.refresh("A2"))
      assert.strictEqual(held(yield* a.refresh("A3")).fence, fences[2])
      assert.strictEqual(held(yield* a.refresh("A4")).fence, fences[3])
      assert.strictEqual((yield* b.inspect()).used, 2)
    }))

  theorem(
    "A forced release notifies only the holder, and grants the lock to the next waiter",
    () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        const fence = granted(yield* a.once("A"))
        yield* b.lock("B")
        assert.strictEqual(yield* c.revoke(fence), 1)
        assert.deepStrictEqual(yield* a.events, [{ _tag: "Revoked", token: "A", fence }])
        const next = held(yield* b.refresh("B")).fence
        assert.deepStrictEqual(yield* b.events, [{ _tag: "Granted", token: "B", fence: next }])
        assert.deepStrictEqual(yield* c.events, [])
      })
  )

  theorem("A request to release notifies the holder, and leaves the lock with it", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      const fence = granted(yield* a.once("A"))
      waiting(yield* b.lock("B"))
      assert.strictEqual(yield* c.revoke(fence - 1, true), 0)
      assert.strictEqual(yield* c.revoke(fence, true), 1)
      assert.deepStrictEqual(yield* a.events, [{ _tag: "Asked", token: "A", fence }])
      held(yield* a.refresh("A"))
      waiting(yield* b.refresh("B"))
      yield* a.leave("A")
      held(yield* b.refresh("B"))
    }))

  theorem("A forced release neither counts nor notifies expired holders", () =>
    Effect.gen(function*() {
      const { a } = yield* world(make)
      yield* within(short, together([a.once("A1", { limit: 2, ttl: short }), a.once("A2", { limit: 2 })]))
      yield* elapse(pastShort)
      const { lastFence } = yield* a.inspect()
      assert.strictEqual(yield* a.revoke(lastFence), 1)
      assert.deepStrictEqual(yield* a.events, [{ _tag: "Revoked", token: "A2", fence: lastFence }])
    }))

  theorem("A copy of a forced release does not affect the next holder", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* world(make)
      const fence = granted(yield* a.once("A"))
      yield* b.lock("B")
      yield* c.revoke(fence)
      assert.strictEqual(yield* c.revoke(fence), 0)
      held(yield* b.refresh("B"))
    }))

  theorem("A forced release does not affect waiters", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const fence = granted(yield* a.once("A"))
      yield* b.lock("B1")
      yield* b.lock("B2")
      assert.strictEqual(yield* a.revoke(fence), 1)
      held(yield* b.refresh("B1"))
      assert.strictEqual(waiting(yield* b.refresh("B2")).rank, 0)
    }))
}
