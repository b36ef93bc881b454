/** R76: a delay that our calls have not caused fails none of them. The worlds are seeded, and run on a virtual clock. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Dlock } from "../../../../src/index.js"
import { DelayWatch } from "../../../../src/internal/redis/sending/delayWatch.js"
import type { Random } from "../../../simulation/random.js"
import { make } from "../../../simulation/random.js"
import type { Timeline } from "../../../simulation/timeline.js"
import { seed } from "../../../support/random.js"
import { test } from "../../../support/virtualProcesses.js"
import type { SlowServer } from "./slowServer.js"
import { connect, fanout, lock, read, slowCommands } from "./slowServer.js"

/** Each makes round trips take up to `millis` from now on. */
const delays = {
  "a step": (server, millis) => server.oneWayMillis = millis / 2,
  "a sawtooth": (server, millis, random) => server.freeAt = slowCommands(millis, random.pick([0, millis / 2])),
  "jitter": (server, millis, random) => {
    const [periodMillis, first] = [random.pick([0.05, 0.25, 1]) * millis, random.index(1e6)]
    server.jitterMillis = (direction, at) =>
      make(first + 2 * Math.floor(at / periodMillis) + Number(direction === "up")).next() * millis / 2
  },
  "one pause": (server, millis) => server.pause(millis)
} satisfies Record<string, (server: SlowServer, millis: number, random: Random) => unknown>

/** The calls in each `commandTimeout`, and the size of the bursts on top of them. */
const traffic = {
  "light traffic with bursts": { steady: 5, burst: 100 },
  "heavy traffic": { steady: 60, burst: 0 },
  "heavy traffic with bursts": { steady: 60, burst: 100 }
}

interface World {
  readonly timeoutMillis: number
  readonly delay: (server: SlowServer) => unknown
  readonly call: typeof lock
  readonly steady: number
  readonly burst: number
}

/** Runs the calls for eight times the `commandTimeout`, and returns the failures. */
const failuresIn = (timeline: Timeline, { burst, call, delay, steady, timeoutMillis }: World) =>
  Effect.gen(function*() {
    const { dlock, server } = yield* connect(timeline, { timeoutMillis })
    const fibers: Array<Fiber.Fiber<string>> = []
    for (let step = 0; step < 8 * steady; step++) {
      if (step === steady) delay(server)
      const count = step % (3 * steady) === 3 * steady - 1 ? 1 + burst : 1
      for (let i = 0; i < count; i++) {
        fibers.push(yield* Effect.forkScoped(Effect.provideService(call(`${fibers.length}`), Dlock.Dlock, dlock)))
      }
      yield* Effect.sleep(timeoutMillis / steady)
    }
    const results = yield* Effect.forEach(fibers, Fiber.join)
    return results.filter((result) => result !== "success")
  }).pipe(Effect.scoped)

/** R76 names this limit: under heavy traffic, more jitter looks like growth, and exceeds the target. */
const jitterMillisMax = (timeoutMillis: number): number => Math.max(450, 0.4 * timeoutMillis)

const random = make(seed())

for (const [what, begin] of Object.entries(delays)) {
  describe(what, () => {
    for (const [load, { burst, steady }] of Object.entries(traffic)) {
      for (const [calls, call] of Object.entries({ locks: lock, joins: fanout, reads: read })) {
        for (const timeoutMillis of [500, 5_000]) {
          const max = what === "jitter" && steady > 5 ? jitterMillisMax(timeoutMillis) : 0.95 * timeoutMillis
          const [millis, shape] = [Math.round(random.between(max / 3, max)), make(random.index(1e6))]
          const delay = (server: SlowServer) => begin(server, millis, shape)
          test(
            `G109, R76: None of the ${calls} fails in ${load}, with a \`commandTimeout\` of ${timeoutMillis} ms`,
            (_, timeline) =>
              Effect.map(
                failuresIn(timeline, { burst, call, delay, steady, timeoutMillis }),
                (failures) => assert.isEmpty(failures, `${failures[0]}, with round trips of up to ${millis} ms`)
              )
          )
        }
      }
    }
  })
}

it("R76: The first replies after a long pause raise the alarm, but those of a longer route do not", () => {
  const alarmsOf = (ranAt: (sentAt: number) => number) => {
    const watch = new DelayWatch({ lateMillis: 250, memoryMillis: 1_250, scaleMillis: 5_000 })
    return [0, 40, 80].map((sentAt) => {
      const serverMillis = ranAt(sentAt)
      return watch.onReply(
        { requests: 1, isOverdue: false, sentAt, serverExpectedMillis: sentAt, serverMillis, receivedAt: serverMillis },
        true
      )
    })
  }
  assert.deepStrictEqual(alarmsOf(() => 2_000), [false, false, true])
  assert.deepStrictEqual(alarmsOf((sentAt) => sentAt + 2_000), [false, false, false])
})
