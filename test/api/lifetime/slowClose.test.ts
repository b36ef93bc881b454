/** G111: a closing that has waited 5 s for a shared job or a cron job names it, once. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Dlock, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { World } from "./search.js"

type Start = (dlock: Dlock.Service, job: Effect.Effect<unknown>) => Effect.Effect<unknown, unknown, Scope.Scope>

const named = { http: { logName: "GET …" }, keep: 0 }

const kinds: Readonly<Record<string, Start>> = {
  [`the shared jobs "k"`]: (dlock, job) => dlock.fanout("k", job),
  [`the shared jobs "GET …"`]: (dlock, job) => dlock.fanout("k", job, named),
  [`the cron job "k"`]: (dlock, job) =>
    Effect.provideService(Layer.build(Singleton.cron("k", "* * * * * *", job, plainCron)), Dlock.Dlock, dlock)
}

const linesOf = (world: World) => world.logged("Closing still waits").map((line) => line.replace(/\. .*/, "").trim())

for (const [name, start] of Object.entries(kinds)) {
  for (
    const [how, expected] of [["closes its own layer", 1], ["stops after 6 s", 1], ["stops after 4 s", 0]] as const
  ) {
    it(`If a job ${how}, the log has ${expected} lines about ${name}`, async () => {
      const world = new World()
      const scope = await world.run(Scope.make())
      const dlock = await world.process("a", scope)
      const close = Scope.close(scope, Exit.void)
      let hasStarted = false
      const work = how === "closes its own layer"
        ? Effect.uninterruptible(close)
        : Effect.ensuring(Effect.never, Effect.sleep(expected === 1 ? 6_000 : 4_000))
      world.fork(Scope.provide(start(dlock, Effect.andThen(Effect.sync(() => hasStarted = true), work)), scope))
      await world.elapse(2_000, () => hasStarted)
      if (how !== "closes its own layer") world.fork(close)
      await world.elapse(4_900)
      assert.deepStrictEqual(linesOf(world), [])
      await world.elapse(60_000)
      assert.deepStrictEqual(linesOf(world), Array(expected).fill(`Closing still waits for ${name}`))
    })
  }
}

it.for(["waits", "has given up"])("A promise instance names a shared job once, whose caller %s", async (caller) => {
  const world = new World()
  const locks = await world.instance("a")
  const giveUp = new AbortController()
  locks.fanout("k", () => world.sleep(30_000), { signal: giveUp.signal }).catch(() => {})
  await world.elapse(100)
  if (caller === "has given up") giveUp.abort()
  void locks.close()
  await world.elapse(60_000)
  assert.lengthOf(world.logged("Closing still waits", `"k"`), 1)
})
