/** `Singleton.cron` in any world. The other tests of this folder have its rules, on the test clock. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Dlock, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import type { World } from "../../support/processes.js"
import { newKey } from "../../support/processes.js"

export const cron = ({ elapse, makeServer, name, test }: World): void =>
  test(`R71: The ticks of a cron job run once each, and go on when the host of a run shuts down (${name})`, () =>
    Effect.gen(function*() {
      const [start, key] = [yield* makeServer, yield* newKey]
      const runs: Array<{ readonly tick: number; readonly host: Scope.Closeable }> = []
      for (let i = 0; i < 3; i++) {
        const [{ dlock }, host] = [yield* start, yield* Scope.fork(yield* Effect.scope)]
        const job = ({ scheduledAt }: Singleton.CronContext) =>
          runs.push({ tick: scheduledAt.getTime(), host }) === 1 ? Effect.never : Effect.void
        yield* Effect.provideService(
          Layer.buildWithScope(Singleton.cron(key, "* * * * * *", job, plainCron), host),
          Dlock.Dlock,
          dlock
        )
      }
      const untilRuns = (count: number) => Effect.repeat(elapse(0.1), { until: () => runs.length >= count })
      yield* untilRuns(1)
      yield* Scope.close(runs[0]!.host, Exit.void)
      yield* untilRuns(4)
      for (const [i, { host, tick }] of runs.slice(1).entries()) {
        assert.isAbove(tick, runs[i]!.tick)
        assert.notStrictEqual(host, runs[0]!.host)
      }
    }))
