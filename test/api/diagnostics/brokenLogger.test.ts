/** A logger that throws costs its lines, and nothing else. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { test } from "../../support/virtualProcesses.js"

type Loop = (job: Effect.Effect<never, string>) => Effect.Effect<unknown, unknown, Dlock.Dlock>

const loops: Record<string, Loop> = {
  "A cron job": (job) => Layer.launch(Singleton.cron("k", "* * * * *", job, { ...plainCron, maxDelay: "10 seconds" })),
  "A leader": (job) => Layer.launch(Singleton.layer("k", job)),
  "A singleton that loses its lock": (job) => Dlock.singleton("k", Effect.andThen(Effect.ignore(job), Effect.never)),
  "The refresh of a stale result": (job) => {
    const read = (job: Effect.Effect<void, string>) => Dlock.fanout("k", job, { keep: 1_000, stale: "1 day" })
    return Effect.andThen(read(Effect.void), Effect.forever(Effect.delay(Effect.ignore(read(job)), 10_000)))
  }
}

describe("R62: a logger that throws", () => {
  for (const [name, loop] of Object.entries(loops)) {
    test(`${name} goes on after failures and an outage`, (start) => {
      let [lines, runs] = [0, 0]
      return Effect.gen(function*() {
        const { cut, dlock, heal } = yield* start()
        const job = Effect.andThen(Effect.sync(() => runs++), Effect.fail("broken"))
        yield* Effect.forkScoped(Effect.provideService(loop(job), Dlock.Dlock, dlock))
        yield* Effect.all([Effect.sleep(90_000), cut, Effect.sleep(120_000), heal])
        const before = runs
        yield* Effect.sleep(180_000)
        assert.isAbove(lines, 0)
        assert.isAbove(runs, before)
      }).pipe(TestEdition.loggedTo(() => assert.fail(`line ${++lines} is broken`)))
    })
  }
})
