import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { CronOffer, CronRecord } from "../../../src/internal/port/cronRecord.js"
import type { Backend } from "../clients.js"
import { pastShort, short, world } from "../clients.js"

export const offerOf = (fields: Partial<CronRecord> = {}, expiresAt = 2 ** 45): CronOffer => ({
  record: {
    ...{ schedule: "0 3 * * * Europe/Berlin", tick: 9_000, state: "Running", attempt: 1, losses: 0 },
    ...{ fence: 1_798_000_000_000_007, before: "New", next: 20_000, ...fields }
  },
  expiresAt
})

const inOrder = [
  offerOf({ tick: 0, state: "New", attempt: 0 }),
  offerOf(),
  offerOf({ state: "Stopped" }),
  offerOf({ attempt: 2 }),
  offerOf({ attempt: 10, state: "Stopped" }),
  offerOf({ state: "Unfinished" }),
  offerOf({ state: "Failed", retry: { at: 10_000, until: 19_999 } }),
  offerOf({ attempt: 2, isReopened: true, retries: 1 }),
  offerOf({ attempt: 2, isReopened: true, retries: 1, state: "Stopped" }),
  offerOf({ attempt: 2, isReopened: true, retries: 1, state: "Unfinished" }),
  offerOf({ attempt: 2, isReopened: true, retries: 1, state: "TimedOut" }),
  offerOf({ attempt: 3, isReopened: true }),
  offerOf({ attempt: 100_000, isReopened: true }),
  offerOf({ attempt: 100_000, isReopened: true, state: "Cancelled" }),
  offerOf({ state: "Succeeded" }),
  offerOf({ tick: 10_000 })
]

export const cronRecords = ({ elapse, make, theorem }: Backend): void => {
  theorem(
    "R70: The further record stays, in whatever order and however often the offers arrive",
    () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* world(make)
        assert.isUndefined((yield* a.store.advance(key)).record)
        for (const [i, offer] of inOrder.entries()) {
          const { record } = offer
          for (const again of [offer, ...inOrder.slice(0, i + 1)]) {
            assert.deepInclude(yield* a.store.advance(key, again), { record, isOffered: again === offer })
          }
          assert.deepInclude(yield* b.store.advance(key), { record, isOffered: false })
        }
      })
  )

  theorem("R70: Of two starts, and of two final ends, the first wins", () =>
    Effect.gen(function*() {
      const { a, key } = yield* world(make)
      const ties = [[{}, { fence: 1 }], [{ state: "Cancelled" }, { state: "Failed", attempt: 2 }]] as const
      for (const [first, second] of ties) {
        yield* a.store.advance(key, offerOf(first))
        assert.deepInclude(yield* a.store.advance(key, offerOf(second)), {
          record: offerOf(first).record,
          isOffered: false
        })
      }
    }))

  theorem("R70: A tick from a wrong clock is not stored, and a record expires", () =>
    Effect.gen(function*() {
      const { a, key } = yield* world(make)
      const { now } = yield* a.store.advance(key)
      assert.isUndefined((yield* a.store.advance(key, offerOf({ tick: now + 4_000_000 }))).record)
      assert.isTrue((yield* a.store.advance(key, offerOf({}, now + short))).isOffered)
      yield* elapse(pastShort)
      assert.isUndefined((yield* a.store.advance(key)).record)
    }))

  theorem(
    "R93: The later pause stays, in whatever order and however often the offers arrive",
    () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* world(make)
        const pauses = [
          { order: 9, until: 2 ** 44 },
          { order: 10, until: 0 },
          // Of concurrent calls with one order, all servers must keep the same.
          { order: 10, until: 2 ** 43 },
          { order: 11, until: 2 ** 42 }
        ]
        assert.isUndefined((yield* a.store.advance(key, offerOf())).pause)
        for (const [i, pause] of pauses.entries()) {
          for (const again of [pause, ...pauses.slice(0, i + 1)]) {
            assert.deepStrictEqual((yield* a.store.advance(key, { ...offerOf(), pause: again })).pause, pause)
          }
          assert.deepStrictEqual((yield* b.store.advance(key)).pause, pause)
        }
      })
  )

  theorem(
    "R93: A pause and a start each leave the other, and the later one's answer shows both",
    () =>
      Effect.gen(function*() {
        const { a, key } = yield* world(make)
        const pause = { order: 1, until: 2 ** 44 }
        const next = offerOf({ tick: 20_000 })
        yield* a.store.advance(key, offerOf({ tick: 10_000 }))
        assert.deepInclude(yield* a.store.advance(key, { ...offerOf(), pause }), {
          record: offerOf({ tick: 10_000 }).record,
          isOffered: false,
          pause
        })
        assert.deepInclude(yield* a.store.advance(key, next), { record: next.record, isOffered: true, pause })
      })
  )

  theorem("R93: A later write does not make the record expire before its pause ends", () =>
    Effect.gen(function*() {
      const { a, key } = yield* world(make)
      const pause = { order: 1, until: 2 ** 44 }
      const { now } = yield* a.store.advance(key, { ...offerOf(), pause })
      const end = offerOf({ state: "Succeeded" }, now + short)
      yield* a.store.advance(key, end)
      yield* elapse(pastShort)
      assert.deepInclude(yield* a.store.advance(key), { record: end.record, pause })
    }))
}
