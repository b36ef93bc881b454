/** Processes that share a store in memory, on a clock that jumps from timer to timer. Their commands take no time. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import { randomUUID } from "node:crypto"
import { setImmediate } from "node:timers/promises"
import { Dlock } from "../../src/index.js"
import * as Memory from "../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../src/internal/service.js"
import { Timeline } from "../simulation/timeline.js"
import { wrapStore } from "./wrapStore.js"

export const day = 86_400_000

/** The milliseconds since the test began. */
export const now = Clock.currentTimeMillis

const unreachable = new Dlock.BackendError({
  operation: "any",
  reason: "Unreachable",
  outcome: "Unknown",
  cause: "cut"
})

const processOf = (server: Memory.MemoryServer) => (options: Dlock.Options = {}) =>
  Effect.gen(function*() {
    const name = randomUUID()
    const sentAt: Array<number> = []
    let isCut = false
    const store = wrapStore(yield* server.connect(name), (command) =>
      Effect.flatMap(now, (at) => {
        sentAt.push(at)
        return isCut ? Effect.fail(unreachable) : command
      }))
    const dlock = yield* Assembly.make(store, options, undefined, () => Effect.void)
    return {
      dlock,
      /** The time between its last two commands. */
      lastPause: () => sentAt.at(-1)! - sentAt.at(-2)!,
      /** Its commands fail at once from now on. */
      cut: Effect.sync(() => void (isCut = true)),
      heal: Effect.sync(() => void (isCut = false)),
      /** It learns that messages cannot reach it. */
      unsubscribe: Effect.sync(() => {
        for (const inboxes of [server.inboxes, server.flightInboxes]) inboxes.get(name)!({ _tag: "Unsubscribed" })
      })
    }
  })

export const test = (
  title: string,
  body: (start: ReturnType<typeof processOf>, timeline: Timeline) => Effect.Effect<unknown, unknown, Scope.Scope>,
  random = 0.5
): void =>
  it(title, async () => {
    const timeline = new Timeline()
    const run = TestEdition.runOn({
      now: () => timeline.now,
      wallMillis: () => timeline.now,
      random: () => random,
      schedule: queueMicrotask,
      timer: (millis, wake) => {
        // As with the real clock of Effect 3, a longer sleep never ends.
        if (millis >= 2 ** 31) return () => {}
        const item = timeline.after(millis, wake)
        return () => item.cancelled = true
      }
    }, { size: () => 0, watch: (effect) => effect })
    let hasEnded = false
    const fiber = Effect.flatMap(Memory.makeServer(), (server) => body(processOf(server), timeline)).pipe(
      Effect.scoped,
      Effect.ensuring(Effect.sync(() => hasEnded = true)),
      run
    )
    for (await setImmediate(); !hasEnded; await setImmediate()) assert(timeline.step(), "The test waits for ever")
    await Effect.runPromise(Fiber.join(fiber))
  })
