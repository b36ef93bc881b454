/** A cron job or a leader that locks its own key never does that work, so the call must fail and say why. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { DlockPromise } from "../../../src/index.js"
import { Dlock, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { test } from "../../support/virtualProcesses.js"
import { World } from "../lifetime/search.js"

type Work = Effect.Effect<unknown, unknown, Dlock.Dlock>
type Around = (key: string, work: Work) => Work

const eachMinute = (work: Work): Work => Effect.forever(Effect.delay(work, "1 minute"))

const hosts: Record<string, Around> = {
  "a cron job": (key, work) => Layer.launch(Singleton.cron(key, "* * * * *", work, plainCron)),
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

const refusal = (key: string) =>
  `a cron job or a leader tried to lock its own key "${key}", which it already holds. Remove the inner lock`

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
    test(`It dies each time that it locks its key again with ${name}`, (start) =>
      Effect.gen(function*() {
        const { dlock } = yield* start()
        const defects: Array<unknown> = []
        let runs = 0
        const work = Effect.catchCause(
          guard("k", Effect.sync(() => runs++)),
          (cause) => Effect.sync(() => defects.push(Cause.squash(cause)))
        )
        yield* logOf(dlock, [host("k", work)])
        assert.deepStrictEqual([runs, defects.length], [0, 3])
        for (const defect of defects) assert.match(String(defect), new RegExp(`TypeError.*${refusal("k")}`))
      }))
  }

  test("With `reentrant: \"wait\"`, a call is unrelated work that finds the key held", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      const results: Array<string> = []
      const attempt = Dlock.withLockIfAvailable(Effect.void, "k", { reentrant: "wait" })
      assert.isEmpty(yield* logOf(dlock, [host("k", Effect.map(attempt, ({ _tag }) => results.push(_tag)))]))
      assert.deepStrictEqual(results, ["None", "None", "None"])
    }))

  test("Other keys, a semaphore of that name, and callers outside the job are not refused", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      const skip = (key: string) => Dlock.withLockIfAvailable(Effect.void, key)
      const semaphore = yield* dlock.semaphore("k")
      const permits = semaphore.withPermits(1)(semaphore.withPermitsIfAvailable(1)(Effect.void))
      const work = Effect.all([Dlock.withLock(skip("other"), "other"), permits, Effect.sleep("2 seconds")])
      assert.isEmpty(yield* logOf(dlock, [host("k", work), Effect.delay(skip("k"), "61 seconds")]))
    }))
})

describe.each(["cron", "singleton"] as const)("With promises, in `%s`", (host) => {
  /** What the call resolves or rejects with inside the job. */
  const outcomeOf = async (
    call: (locks: DlockPromise.Instance) => Promise<unknown>,
    options: DlockPromise.InstanceOptions = {}
  ) => {
    const world = new World()
    const locks = await world.instance("a", options)
    const outcomes: Array<unknown> = []
    const job = async () => void outcomes.push(await call(locks).catch((error: unknown) => error))
    void (host === "cron" ? locks.cron("k", "* * * * * *", job, plainCron) : locks.singleton("k", job))
    await world.elapse(2_000, () => outcomes.length > 0)
    return outcomes[0]
  }

  const calls = {
    withLock: (locks, options) => locks.withLock("k", () => {}, { ...options, wait: 10 }),
    withLockIfAvailable: (locks, options) => locks.withLockIfAvailable("k", () => {}, options),
    tryAcquire: (locks, options) => locks.tryAcquire("k", options),
    tryAcquireMulti: (locks, options) => locks.tryAcquireMulti(["k", "l"], options)
  } satisfies Record<string, (locks: DlockPromise.Instance, options?: DlockPromise.LockOptions) => Promise<unknown>>

  it.for(Object.entries(calls))("`%s` of its own key rejects", async ([, call]) => {
    const error = await outcomeOf((locks) => call(locks, {}))
    assert.instanceOf(error, TypeError)
    assert.include(String(error), refusal("k"))
  })

  it.for(["call", "instance"])("`reentrant: \"wait\"` of the %s exempts it", async (owner) => {
    const wait = { reentrant: "wait" } as const
    const [ofCall, ofInstance] = owner === "call" ? [wait, {}] : [{}, wait]
    const [waited, ...tried] = await Promise.all(
      Object.values(calls).map((call) => outcomeOf((locks) => call(locks, ofCall).then((value) => [value]), ofInstance))
    )
    assert.propertyVal(waited, "reason", "Timeout")
    assert.deepStrictEqual(tried, [[{ acquired: false }], [undefined], [undefined]])
  })
})
