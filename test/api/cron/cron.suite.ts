/** `Singleton.cron` in any world. The other tests of this folder have its rules, on the test clock. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Dlock, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import type { World } from "../../support/processes.js"
import { newKey } from "../../support/processes.js"

export const cron = (world: World): void => {
  ticks(world)
  retries(world)
}

const retries = ({ elapse, makeServer, name, test }: World): void =>
  test(`R88: A failed tick is retried and listed, and two calls of \`rerun\` run it once (${name})`, () =>
    Effect.gen(function*() {
      const start = yield* makeServer
      const hosts = (yield* Effect.all([start, start], { concurrency: 2 })).map(({ dlock }) =>
        Context.make(Dlock.Dlock, dlock)
      )
      const runs: Array<readonly [tick: number, attempt: number]> = []
      const job = ({ attempt, scheduledAt }: Singleton.CronContext) =>
        runs.push([scheduledAt.getTime(), attempt]) < 3 ? Effect.fail("down") : Effect.void
      const statusOf = (key: string) =>
        Effect.map(Effect.provide(Singleton.listCrons, hosts[0]!), (all) => all.find((one) => one.key === key))
      /** A new job begins with its next tick, so on a busy machine this one can come too soon. */
      const register = (leadMillis: number): Effect.Effect<string, unknown, Scope.Scope> =>
        Effect.gen(function*() {
          const [key, soon] = [yield* newKey, new Date((yield* Clock.currentTimeMillis) + leadMillis)]
          const when = `${soon.getUTCSeconds()} ${soon.getUTCMinutes()} * * * *`
          const layer = Singleton.cron(key, when, job, { ...plainCron, retry: { times: 1, delay: 100 } })
          for (const host of hosts) yield* Effect.provide(Layer.build(Layer.fresh(layer)), host)
          const first = yield* Effect.repeat(Effect.andThen(elapse(0.1), statusOf(key)), { until: Boolean })
          return first!.state === "New" && first!.nextTick > soon ? yield* register(2 * leadMillis) : key
        })
      const key = yield* register(2_000)
      const status = statusOf(key)
      const until = (state: string, attempt: number) =>
        Effect.repeat(Effect.andThen(elapse(0.1), status), {
          until: (one) => one?.state === state && one.attempt === attempt
        })

      assert.isNull((yield* until("Failed", 2))?.retryAt)
      const calls = Effect.forEach(hosts, (host) => Effect.provide(Singleton.rerun(key), host), { concurrency: 2 })
      const called = yield* Effect.forkScoped(calls)
      yield* Effect.repeat(elapse(0.1), { until: () => Edition.hasEnded(called) })
      assert.sameMembers(yield* Fiber.join(called), [true, false])
      const tick = (yield* until("Succeeded", 3))!.latestTick!.getTime()
      assert.deepStrictEqual(runs, [[tick, 1], [tick, 2], [tick, 3]] as const)
    }).pipe(TestEdition.silent))

const ticks = ({ elapse, makeServer, name, test }: World): void =>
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
