import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { enoughAfter } from "../support/enough.js"
import * as FastCheck from "../support/fastCheck.js"
import { redisUrl } from "../support/needs.js"
import { memory, redis } from "./backends.js"
import { makeSide, takeEvents, Walker, walks } from "./model.js"

/** The answers that must occur in the walks of a test, or it shows nothing. */
const usual = [
  ...["Granted", "Waiting", "Refused"].map((tag) => `acquire ${tag}`),
  ...["Granted", "Refused"].map((tag) => `adopt ${tag}`),
  ...["Held", "Waiting", "Gone"].map((tag) => `refresh ${tag}`),
  ...["Granted", "Revoked"].map((tag) => `inbox ${tag}`)
]

describe("locks in memory and on Redis", () => {
  it.live(
    "Both stores give the same answers and messages on random walks without expiries",
    () =>
      Effect.gen(function*() {
        const left = yield* makeSide(redis(redisUrl()))
        const right = yield* makeSide(memory)
        const seen = new Map<string, number>()
        const isOver = enoughAfter(25_000, () => usual.every((what) => seen.has(what)))
        const all = walks({ keys: 2, times: [30_000, 60_000, 120_000], sleeps: 0, steps: 30 })
        const property = FastCheck.property(all, async ([commands = []]) => {
          if (isOver()) return
          const walker = new Walker(seen)
          await Effect.runPromise(
            Effect.forEach(commands, (command) => walker.step(left, right, command), { discard: true })
          )
        })
        yield* Effect.promise(() => FastCheck.assert(property, { numRuns: 2_000 }))
        for (const what of usual) assert.isAbove(seen.get(what) ?? 0, 0, what)
      }),
    180_000
  )

  it.live("Both stores give the same answers and messages on random walks with expiries", () =>
    Effect.gen(function*() {
      const left = yield* makeSide(redis(redisUrl()))
      const right = yield* makeSide(memory)
      const seen = new Map<string, number>()
      const short = 300
      const all = walks({ keys: 5, times: [short, short, 60_000], sleeps: 2, steps: 50 })
      let whole = 0
      const isOver = enoughAfter(15_000, () => whole > 0)
      const property = FastCheck.property(all, async (parts) => {
        if (isOver()) return
        const walker = new Walker(seen)
        // A walk that was discarded after a difference has left its last messages behind.
        await Effect.runPromise(takeEvents(left, right))
        for (const commands of parts) {
          const startedAt = performance.now()
          const walked = await Effect.runPromiseExit(
            Effect.forEach(commands, (command) => walker.step(left, right, command), { discard: true })
          )
          // On a machine that is so slow, something may have expired on one side only: that shows nothing.
          FastCheck.pre(performance.now() - startedAt < short / 2)
          if (Exit.isFailure(walked)) throw Cause.squash(walked.cause)
          walker.part++
          // A lease and its delay end before the next part.
          await Effect.runPromise(Effect.sleep(2 * short + 50))
        }
        whole++
      })
      yield* Effect.promise(() => FastCheck.assert(property, { numRuns: 7 }))
    }))
})
