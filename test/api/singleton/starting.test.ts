/** The advice of "Starting" in docs/cron.md, and the faults that it prevents. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Dlock, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { test } from "../../support/virtualProcesses.js"

const cases = [
  ["on top of the application", "after", ["migrated", "cron", "leader"]],
  ["merged with the application", "before", ["cron", "leader", "migrated"]]
] as const

for (const [how, when, expected] of cases) {
  test(`A missed tick and a leader that are ${how} start ${when} its migrations have ended`, (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      const events: Array<string> = []
      const note = (event: string) => Effect.sync(() => events.push(event))
      const run = (layer: Layer.Layer<never, unknown, Dlock.Dlock>) =>
        Effect.provideService(Effect.provide(Effect.sleep("1 minute"), layer), Dlock.Dlock, dlock)
      const Report = Singleton.cron("report", "5 0 * * *", note("cron"), plainCron)
      yield* Effect.andThen(run(Report), Effect.sleep("5 minutes"))

      const App = Layer.effectDiscard(Dlock.withLock(Effect.delay(note("migrated"), "20 seconds"), "migrations"))
      const Jobs = Layer.merge(Report, Singleton.layer("outbox", Effect.delay(note("leader"), "10 seconds")))
      yield* run(when === "after" ? Jobs.pipe(Layer.provideMerge(App)) : Layer.merge(Jobs, App))
      assert.deepStrictEqual(events, [...expected])
    }))
}

it("A `ManagedRuntime` starts its cron job and its leader only once it has run an effect", async ({ expect, onTestFinished }) => {
  const started = new Set<string>()
  const runtimeOf = (name: string) => {
    const note = (job: string) => Effect.sync(() => started.add(`${name} ${job}`))
    const Jobs = Layer.merge(
      Singleton.cron("a", "* * * * * *", note("cron"), plainCron),
      Singleton.layer("b", note("leader"))
    )
    const runtime = ManagedRuntime.make(Jobs.pipe(Layer.provideMerge(Dlock.layerMemory)))
    onTestFinished(() => runtime.dispose())
    return runtime
  }
  runtimeOf("unused")
  await runtimeOf("used").runPromise(Effect.void)
  await expect.poll(() => started.has("used cron"), { timeout: 30_000 }).toBe(true)
  assert.sameMembers([...started], ["used cron", "used leader"])
})
