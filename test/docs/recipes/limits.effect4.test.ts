/** The examples that wait or hold for long also work on a layer with `lockLimits`, and draw no warning. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { Database, layerMigrations } from "../../../examples/migrations.js"
import { spread } from "../../../examples/partitions.js"
import { fairly } from "../../../examples/tenants.js"
import { geocode } from "../../../examples/upstream.js"
import { test } from "../../support/virtualProcesses.js"

const long = Effect.sleep("11 minutes")
const concurrently = <R>(times: number, effect: Effect.Effect<unknown, unknown, R>) =>
  Effect.replicateEffect(effect, times, { concurrency: times })

const database = Layer.succeed(Database, { appliedMigrations: Effect.succeed([]), migrate: () => long })

const programs: Record<string, Effect.Effect<unknown, unknown, Dlock.Dlock>> = {
  migrations: concurrently(2, Effect.scoped(Layer.build(Layer.provide(layerMigrations(["users"]), database)))),
  partitions: Effect.raceFirst(long, spread("topic", 2, () => Effect.never)),
  tenants: concurrently(3, fairly("tenant", long)),
  upstream: concurrently(40, geocode(Effect.sleep("1 second")))
}

for (const [name, program] of Object.entries(programs)) {
  for (const options of [{}, { lockLimits: { wait: 5_000, maxHold: 20_000 } }]) {
    test(`${name}, on a layer with ${JSON.stringify(options)}`, (start) =>
      Effect.gen(function*() {
        const lines: Array<TestEdition.Logged> = []
        const { dlock } = yield* start(options)
        yield* program.pipe(Effect.provideService(Dlock.Dlock, dlock), TestEdition.loggedTo((line) => lines.push(line)))
        assert.deepStrictEqual(lines.filter(({ level }) => level !== "INFO"), [])
      }))
  }
}
