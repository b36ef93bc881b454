/** A cron job or a leader that locks its own key never does that work, so the log must say why. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"
import { test } from "../../support/virtualProcesses.js"

type Work = Effect.Effect<unknown, unknown, Dlock.Dlock>
type Around = (key: string, work: Work) => Work

const eachMinute = (work: Work): Work => Effect.forever(Effect.delay(work, "1 minute"))

const hosts: Record<string, Around> = {
  "a cron job": (key, work) => Layer.launch(Singleton.cron(key, "* * * * *", work)),
  "Singleton.layer": (key, work) => Layer.launch(Singleton.layer(key, eachMinute(work))),
  "a scheduled singleton": (key, work) => eachMinute(Dlock.singleton(key, work, { wait: 0 }))
}

const guards: Record<string, Around> = {
  withLockIfAvailable: (key, work) => Dlock.withLockIfAvailable(work, key),
  once: (key, work) => Effect.scoped(Effect.andThen(Dlock.once(key), work)),
  "once, under a timeout": (key, work) => Effect.timeout(guards["once"]!(key, work), "1 second"),
  multi: (key, work) => Effect.scoped(Effect.andThen(Dlock.multi(`also ${key}`, key), work)),
  withLock: (key, work) => Dlock.withLock(work, key, { wait: "1 second" }),
  singleton: (key, work) => Dlock.singleton(key, work, { wait: 0 }),
  "once, in a shared job": (key, work) =>
    Effect.timeout(Dlock.fanout(key, Effect.ignore(guards["once"]!(key, work))), "1 second")
}

const warning = (key: string) => `A cron job or a leader tried to lock its own key "${key}"`

/** Runs the programs for three rounds, and returns the subjects of the log. */
const logOf = (dlock: Dlock.Service, programs: ReadonlyArray<Work>) => {
  const lines: Array<string> = []
  return Effect.raceFirst(Effect.all(programs, { concurrency: "unbounded" }), Effect.sleep("200 seconds")).pipe(
    Effect.provideService(Dlock.Dlock, dlock),
    TestEdition.loggedTo(({ message }) => void lines.push(String(message).replace(/:.*/s, ""))),
    Effect.as(lines)
  )
}

describe.each(Object.entries(hosts))("%s", (_, host) => {
  for (const [name, guard] of Object.entries(guards)) {
    test(`It gets one warning for each key that it locks again with ${name}`, (start) =>
      Effect.gen(function*() {
        const { dlock } = yield* start()
        let runs = 0
        const program = (key: string) => host(key, Effect.ignore(guard(key, Effect.sync(() => runs++))))
        assert.sameMembers(yield* logOf(dlock, ["a", "b"].map(program)), ["a", "b"].map(warning))
        assert.strictEqual(runs, 0)
      }))
  }

  test("Other keys, a semaphore of that name, and callers outside the job cause no warning", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      const skip = (key: string) => Dlock.withLockIfAvailable(Effect.void, key)
      const semaphore = yield* dlock.semaphore("k")
      const permits = semaphore.withPermits(1)(semaphore.withPermitsIfAvailable(1)(Effect.void))
      const work = Effect.all([Dlock.withLock(skip("other"), "other"), permits, Effect.sleep("2 seconds")])
      assert.isEmpty(yield* logOf(dlock, [host("k", work), Effect.delay(skip("k"), "61 seconds")]))
    }))
})

it("With promises, a cron job and a leader get the warning too", async ({ onTestFinished }) => {
  const lines: Array<string> = []
  const log = (line: string) => void lines.push(line)
  const locks = DlockPromise.make(Dlock.layerMemory, { logger: { info: log, warn: log, error: log } })
  onTestFinished(() => locks.close())
  assert.isUndefined(await locks.singleton("leader", () => locks.tryAcquire("leader")))
  await new Promise((resolve) => {
    locks.cron("cron", "* * * * * *", () => locks.withLockIfAvailable("cron", () => {}).then(resolve))
  })
  assert.lengthOf(lines, 2)
  assert.include(lines[0], warning("leader"))
  assert.include(lines[1], warning("cron"))
})
