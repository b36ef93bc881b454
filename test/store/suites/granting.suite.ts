import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Backend } from "../clients.js"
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

export const granting = ({ elapse, make, theorem }: Backend): void => {
  theorem("A free lock is granted at once for the whole ttl", () =>
    Effect.gen(function*() {
      const { a } = yield* world(make)
      const answer = yield* a.once("A", { ttl: 12_345 })
      assert(answer._tag === "Granted")
      assert.strictEqual(answer.remainingMillis, 12_345)
      assert.lengthOf(answer.fences, 1)
    }))

  theorem("A fraction of a millisecond of ttl is rounded up", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const answer = yield* a.once("A", { ttl: 20_000.25 })
      assert(answer._tag === "Granted")
      assert.strictEqual(answer.remainingMillis, 20_001)
      yield* b.lock("B", { liveness: 30_000.25 })
      yield* a.leave("A")
      almost((yield* b.inspect()).holders[0]!.remainingMillis, 30_001)
    }))

  theorem("A refusal names the holder and the rest of its lease", () =>
    Effect.gen(function*() {
      const { a, b, key } = yield* world(make)
      yield* a.once("A", { metadata: "host 1", ttl: 30_000 })
      const blockers = refused(yield* b.once("B"))
      assert.lengthOf(blockers, 1)
      assert.strictEqual(blockers[0]!.key, key)
      assert.strictEqual(blockers[0]!.holder?.metadata, "host 1")
      almost(blockers[0]!.holder?.endsMillis, 30_000)
    }))

  theorem("A refused request leaves nothing behind", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      yield* a.once("A")
      refused(yield* b.once("B"))
      gone(yield* b.refresh("B"))
      assert.strictEqual((yield* a.inspect()).waiting, 0)
      yield* a.leave("A")
      assert.lengthOf((yield* a.inspect()).holders, 0)
      assert.deepStrictEqual(yield* b.events, [])
    }))

  theorem("Locks with different keys are independent", () =>
    Effect.gen(function*() {
      const { a, b, key } = yield* world(make)
      granted(yield* a.once("A"))
      granted(yield* b.once("B", { key: `${key}2` }))
    }))

  theorem("A repeated acquire holds once, with one fence, and one leave releases it", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const terms = { limit: 3, permits: 2 }
      const fence = granted(yield* a.once("A", terms))
      assert.strictEqual(granted(yield* a.once("A", terms)), fence)
      assert.strictEqual(granted(yield* b.lock("A", terms)), fence)
      assert.strictEqual((yield* a.inspect()).used, 2)
      yield* a.leave("A")
      assert.strictEqual((yield* a.inspect()).used, 0)
      granted(yield* b.once("B", { limit: 3, permits: 3 }))
    }))

  theorem("A repeated acquire never shortens the lease", () =>
    Effect.gen(function*() {
      const { a } = yield* world(make)
      yield* a.once("A")
      const answer = yield* a.once("A", { ttl: 10 })
      assert(answer._tag === "Granted")
      almost(answer.remainingMillis, long)
      almost(held(yield* a.refresh("A", { ttl: 10 })).remainingMillis, long)
    }))

  theorem("G1, G81: A lease ends by the server's clock", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const answers = yield* within(short, together([a.once("A", { ttl: short }), a.once("A2")]))
      granted(answers[0]!)
      refused(answers[1]!)
      yield* elapse(pastShort)
      assert.lengthOf((yield* b.inspect()).holders, 0)
      granted(yield* b.once("B"))
    }))

  theorem("G91: Fences grow over leave, expiry, revoke and the queue", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const fences = [granted(yield* a.once("A1"))]
      yield* a.leave("A1")
      fences.push(granted(yield* b.once("B1", { ttl: short })))
      yield* elapse(pastShort)
      fences.push(granted(yield* a.once("A2")))
      yield* b.lock("B2")
      yield* a.leave("A2")
      fences.push(held(yield* b.refresh("B2")).fence)
      yield* a.revoke(fences.at(-1)!)
      fences.push(granted(yield* a.once("A3")))
      assert.deepStrictEqual(fences, Array.from(new Set(fences)).sort((x, y) => x - y))
      assert.strictEqual((yield* b.inspect()).lastFence, fences.at(-1))
    }))

  theorem("Fences grow after all data was lost", () =>
    Effect.gen(function*() {
      const { a, b, key, server } = yield* world(make)
      yield* elapse(1)
      let last = 0
      for (let round = 0; round < 20; round++) {
        const fence = granted(yield* a.once(`A${round}`))
        assert.isAbove(fence, last)
        last = fence
        if (round % 2 === 0) yield* a.leave(`A${round}`)
        else yield* server.lose(target(key))
        yield* elapse(1)
      }
      assert.isAbove(granted(yield* b.once("B")), last)
    }))

  theorem(
    "R24: A store adopts the fence of another one, or a higher one if it has granted that",
    () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        const propose = (token: string, fence: number) =>
          Effect.map(a.store.acquire({ ...a.request(token, false), fence }), ({ answer }) => granted(answer))
        const first = granted(yield* a.once("A1"))
        yield* a.leave("A1")
        assert.strictEqual(yield* propose("A2", first + 1_000), first + 1_000)
        assert.strictEqual(yield* propose("A2", first + 5_000), first + 1_000)
        yield* a.leave("A2")
        assert.strictEqual(yield* propose("A3", first + 1_000), first + 1_001)
        assert.strictEqual((yield* b.inspect()).lastFence, first + 1_001)
      })
  )

  // A quorum agrees on its fences by itself.
  theorem("R24: The fence of a holder can be raised, and no later one is below it", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const first = granted(yield* a.once("A", { ttl: 30_000 }))
      const high = first + 3_600_000_000
      for (let time = 0; time < 2; time++) {
        const raised = held(yield* b.store.raiseFence(target(a.key), "A", high))
        assert.strictEqual(raised.fence, high)
        almost(raised.remainingMillis, 30_000)
      }
      waiting(yield* b.lock("B"))
      assert.strictEqual((yield* b.store.raiseFence(target(a.key), "B", high + 5))._tag, "Waiting")
      gone(yield* b.store.raiseFence(target(a.key), "other", high + 5))
      yield* a.leave("A")
      assert.strictEqual(held(yield* b.refresh("B")).fence, high + 1)
    }), "a quorum")

  // A quorum agrees on its fences by itself.
  theorem(
    "R24: A lease of a majority is granted before waiters, and never next to one that excludes it",
    () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        const first = granted(yield* a.once("A", { limit: 3 }))
        waiting(yield* b.lock("B", { limit: 3, permits: 3 }))
        refused(yield* a.once("C", { limit: 3 }))
        const proven = (token: string, permits: number) =>
          Effect.map(
            a.store.acquire({ ...a.request(token, false, { limit: 3, permits }), fence: first + 7, isProven: true }),
            ({ answer }) => answer
          )
        assert.strictEqual(granted(yield* proven("C", 1)), first + 7)
        refused(yield* proven("D", 2))
        yield* a.leave("A")
        yield* a.leave("C")
        held(yield* b.refresh("B"))
      }),
    "a quorum"
  )

  theorem("A holder and a waiter are unknown after all data was lost", () =>
    Effect.gen(function*() {
      const { a, b, key, server } = yield* world(make)
      yield* a.once("A")
      yield* b.lock("B")
      yield* server.lose(target(key))
      gone(yield* a.refresh("A"))
      gone(yield* b.refresh("B"))
    }))

  theorem("Metadata is returned unchanged", () =>
    Effect.gen(function*() {
      const { a, b, key } = yield* world(make)
      const texts = [
        "",
        " ",
        "  two  spaces  ",
        "h 1 2 3 x y",
        "new\nline\r\n",
        "nul\0nul",
        "日本語 🎈 é",
        "\"'\\",
        "%25{}"
      ]
      for (const [i, metadata] of texts.entries()) {
        const terms = { key: `${key}${i}` }
        yield* a.once("A", { ...terms, metadata })
        assert.strictEqual(refused(yield* b.once("B", terms))[0]!.holder?.metadata, metadata)
        assert.strictEqual((yield* b.inspect(terms.key)).holders[0]!.metadata, metadata)
        yield* a.lock("waiter", { ...terms, metadata: `${metadata}2` })
        yield* a.store.leave([{ target: target(terms.key), token: "A" }])
        assert.strictEqual((yield* b.inspect(terms.key)).holders[0]!.metadata, `${metadata}2`)
      }
    }))

  theorem("`inspect` returns the holders and the number of waiters, and never a token", () =>
    Effect.gen(function*() {
      const { a, b } = yield* world(make)
      const terms = { limit: 4, ttl: 30_000 }
      const first = granted(yield* a.once("secret-1", { ...terms, permits: 2, metadata: "one" }))
      const second = granted(yield* b.once("secret-2", { ...terms, metadata: "two" }))
      yield* a.lock("secret-3", { ...terms, permits: 2 })
      yield* b.lock("secret-4", terms)
      const found = yield* b.inspect()
      const holders = found.holders.map(({ heldMillis, remainingMillis, ...rest }) => {
        almost(remainingMillis, 30_000)
        assert.isAtLeast(heldMillis, 0)
        return rest
      }).sort((x, y) => x.fence - y.fence)
      assert.deepStrictEqual({ ...found, holders }, {
        limit: 4,
        used: 3,
        waiting: 2,
        lastFence: second,
        holders: [
          { fence: first, permits: 2, limit: 4, delayMillis: 0, isReserved: false, metadata: "one" },
          { fence: second, permits: 1, limit: 4, delayMillis: 0, isReserved: false, metadata: "two" }
        ] as any
      })
      assert.notInclude(JSON.stringify(found), "secret")
    }))

  theorem("`inspect` returns neither expired leases nor dead waiters", () =>
    Effect.gen(function*() {
      const { a } = yield* world(make)
      const limit = 2
      yield* within(
        short,
        together([
          a.once("A1", { limit }),
          a.once("A2", { limit, ttl: short }),
          a.lock("B", { limit, permits: 2, liveness: short }),
          a.lock("C", { limit, permits: 2 })
        ])
      )
      yield* elapse(pastShort)
      const found = yield* a.inspect()
      assert.lengthOf(found.holders, 1)
      assert.deepInclude(found, { used: 1, waiting: 1 })
    }))

  theorem("`inspect` of an unused lock returns nothing", () =>
    Effect.gen(function*() {
      const { a } = yield* world(make)
      assert.deepInclude(yield* a.inspect(), { used: 0, waiting: 0, lastFence: 0, holders: [] })
    }))
}
