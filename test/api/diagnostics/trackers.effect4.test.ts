/** G110: what error trackers hear of jobs in the background. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ErrorReporter from "effect/ErrorReporter"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { setTimeout } from "node:timers/promises"
import type { Fanout } from "../../../src/index.js"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { test } from "../../support/virtualProcesses.js"

type Work = Effect.Effect<unknown, unknown, Dlock.Dlock | Scope.Scope>

/** `ErrorReporter.make` would hide a duplicate. */
const layerTracker = (onReport: (errors: ReadonlyArray<unknown>) => void) =>
  ErrorReporter.layer([{
    [ErrorReporter.TypeId]: ErrorReporter.TypeId,
    report: ({ cause }) => onReport(Edition.errorsIn(cause))
  }])

/** The services are built without the tracker, which only the program has. */
const reports = (title: string, expected: ReadonlyArray<unknown>, program: (other: Dlock.Service) => Work) => {
  for (const throws of expected.length === 0 ? [false] : [false, true]) {
    test(`G110: ${title}${throws ? ", also if the reporter throws" : ""}`, (start) =>
      Effect.gen(function*() {
        const [{ dlock }, other] = [yield* start(), yield* start()]
        const heard: Array<unknown> = []
        const tracker = layerTracker((errors) => {
          heard.push(...errors.length === 0 ? ["an empty report"] : errors)
          if (throws) throw new Error("the tracker is broken")
        })
        yield* program(other.dlock).pipe(
          Effect.scoped,
          Effect.provideService(Dlock.Dlock, dlock),
          Effect.provide(tracker)
        )
        yield* Effect.sleep("1 minute")
        assert.sameOrderedMembers(heard.map((one) => one instanceof Dlock.FanoutError ? one.reason : one), [
          ...expected
        ])
      }).pipe(TestEdition.silent))
  }
}

const bug = new TypeError("a bug")
const failure = Effect.fail("failure")
const badFinalizer = Effect.addFinalizer(() => Effect.die(bug))

/** Learns of its cancellation as an error. */
const guardedStep = Effect.uninterruptible(Effect.delay(Dlock.assertHeld("k"), "10 seconds"))

describe("a cron job", () => {
  /** Until just after its first tick. */
  const cron = (job: Work, options?: Partial<Singleton.CronOptions>) =>
    Effect.andThen(
      Layer.build(Singleton.cron("k", "* * * * *", job, { ...plainCron, ...options })),
      Effect.sleep("65 seconds")
    )

  reports("Each failed tick is reported", [bug, bug], () => Effect.andThen(cron(Effect.die(bug)), Effect.sleep(60_000)))
  reports(
    "A failure and a finalizer's defect are reported once each",
    ["failure", bug],
    () => cron(Effect.andThen(badFinalizer, failure))
  )
  for (
    const [what, error, expected] of [["one error object", () => bug, 1], ["new errors", () => new Error(), 2]] as const
  ) {
    test(`G110: \`ErrorReporter.make\` passes on ${expected} of 2 ticks that fail with ${what}`, (start) =>
      Effect.gen(function*() {
        let heard = 0
        yield* Effect.andThen(cron(Effect.failSync(error)), Effect.sleep(60_000)).pipe(
          Effect.scoped,
          Effect.provideService(Dlock.Dlock, (yield* start()).dlock),
          Effect.provide(ErrorReporter.layer([ErrorReporter.make(() => void heard++)]))
        )
        assert.strictEqual(heard, expected)
      }).pipe(TestEdition.silent))
  }
  reports("A finalizer's defect after a success is reported", [bug], () => cron(badFinalizer))
  reports("A shutdown is not reported", [], () => cron(Effect.never))
  reports("`maxRun` is not reported", [], () => cron(Effect.never, { maxRun: "1 second" }))
  reports(
    "A lost lock is not reported",
    [],
    (other) => Effect.all([cron(guardedStep), other.forceRelease("k"), Effect.sleep(10_000)])
  )
})

describe("a leader", () => {
  const lead = (work: Work) => Effect.andThen(Layer.build(Singleton.layer("k", work)), Effect.sleep("1 second"))
  const stepDown = Effect.andThen(Dlock.askRelease("k"), Effect.sleep("4 seconds"))
  const failsOnce = () => {
    let terms = 0
    return Effect.onInterrupt(Effect.never, () => ++terms === 1 ? Effect.die(bug) : Effect.void)
  }

  reports(
    "Each failed term is reported",
    ["failure", "failure"],
    () => Effect.andThen(lead(failure), Effect.sleep(5_000))
  )
  reports(
    "A failure and a finalizer's defect are reported once each",
    ["failure", bug],
    () => lead(Effect.andThen(badFinalizer, failure))
  )
  reports("A finalizer's defect during a shutdown is reported", [bug], () => lead(badFinalizer))
  reports("A worker that it has returned is reported", ["failure"], () => lead(Effect.forkScoped(failure)))
  reports("A defect while it steps down is reported", [bug], () => Effect.andThen(lead(failsOnce()), stepDown))
  reports(
    "So is one of `singleton`, whose caller does not get it",
    [bug],
    () => Effect.andThen(Effect.forkScoped(Dlock.singleton("k", failsOnce())), Effect.delay(stepDown, 1_000))
  )
  reports("A failure that the caller gets is not reported", [], () => Effect.flip(Dlock.singleton("k", failure)))
  reports("Stepping down and a shutdown are not reported", [], () => Effect.andThen(lead(Effect.never), stepDown))
  reports(
    "A lost lock is not reported",
    [],
    (other) => Effect.all([lead(guardedStep), other.forceRelease("k"), Effect.sleep(30_000)])
  )
  reports("A service that closes first is not reported", [], () =>
    Effect.gen(function*() {
      const scope = yield* Scope.make()
      yield* Effect.provide(lead(Effect.never), yield* Layer.buildWithScope(Dlock.layerMemory, scope))
      yield* Effect.andThen(Scope.close(scope, Exit.void), Effect.sleep(20_000))
    }))
})

describe("a shared job", () => {
  type Options = Fanout.WithKeep<Fanout.AnyOptions, unknown, unknown>

  const call = (job: Work, options?: Options) =>
    Effect.flatMap(Dlock.Dlock, (dlock) => dlock.fanout("k", Effect.delay(job, 1_000), options))
  const leave = (job: Work, options?: Options) => Effect.timeoutOption(call(job, options), 500)
  const refresh = (job: Work, more?: Options) => {
    const options = { keep: 100, stale: 30_000, ...more }
    return Effect.all([call(Effect.void, options), Effect.sleep(200), call(job, options), call(job, options)])
  }
  const beside = (other: Dlock.Service, here: Work, there: Work) =>
    Effect.all([here, Effect.delay(Effect.provideService(there, Dlock.Dlock, other), 100)], { concurrency: 2 })
  const linger = { linger: 5_000 }

  reports("A failed refresh is reported", [bug], () => refresh(Effect.die(bug)))
  reports("So is one with a `keep` for failures", ["failure"], () => refresh(failure, { keep: () => 100 }))
  reports(
    "So is one whose value cannot be stored",
    ["TooLarge"],
    () => refresh(Effect.succeed("x".repeat(999)), { maxPayloadBytes: 100 })
  )
  reports("A refresh that hangs is not reported", [], () => refresh(Effect.never))
  reports("`maxRun` is not reported", [], () => refresh(Effect.never, { maxRun: 2_000 }))
  reports(
    "Each failure under `linger` is reported, beyond the limit of the log",
    ["failure", "failure"],
    () => Effect.replicateEffect(Effect.delay(leave(failure, linger), 2_000), 2)
  )
  reports(
    "Only one of two processes with `linger` reports it",
    ["failure"],
    (other) => beside(other, leave(failure, linger), leave(failure, linger))
  )
  reports(
    "A failure that is cached for later callers is not reported",
    [],
    () => leave(failure, { ...linger, keep: () => 5_000 })
  )
  reports(
    "A local error whose callers have left is reported, because no other process gets it",
    [bug],
    (other) => beside(other, leave(Effect.fail(bug), { localErrors: true }), call(Effect.void, { localErrors: true }))
  )
  reports("The end of `linger` is not reported", [], () => leave(Effect.never, linger))
  reports("A failure that a caller gets is not reported", [], () => Effect.flip(call(failure, linger)))
  reports(
    "Nor is one that ran on for a caller elsewhere",
    [],
    (other) => beside(other, leave(failure), Effect.flip(call(Effect.void)))
  )
  reports(
    "A defect beside the callers' error is reported",
    [bug],
    () => Effect.exit(call(Effect.andThen(badFinalizer, failure)))
  )
  reports("An exception of `keep` is reported", [bug], () =>
    call(Effect.void, {
      keep: () => {
        throw bug
      }
    }))
  reports(
    "A defect of the callback of `push` is reported",
    [bug],
    () => Dlock.push<number, never, never>("k", () => Effect.die(bug))
  )
})

test("G110: A step of a cron job that is not an effect is reported, although no handler runs", (start) =>
  Effect.gen(function*() {
    const heard: Array<unknown> = []
    // SAFETY: a JavaScript program can make this mistake.
    const job = Singleton.cron(
      "k",
      "* * * * *",
      Effect.flatMap(Effect.sleep(1), (): Effect.Effect<void> => Promise.resolve() as never),
      plainCron
    )
    const tracked = Layer.provide(job, layerTracker((errors) => heard.push(...errors)))
    yield* Effect.provideService(Effect.provide(Effect.sleep(65_000), tracked), Dlock.Dlock, (yield* start()).dlock)
    assert.lengthOf(heard, 1)
    assert.include(String(heard[0]), "Not a valid effect")
  }).pipe(TestEdition.silent))

test("An error with `ErrorReporter.ignore` stays out of the tracker", (start) =>
  Effect.gen(function*() {
    const heard: Array<string> = []
    const ignored = Object.assign(new Error("ignored"), { [ErrorReporter.ignore]: true })
    const jobs = Layer.merge(Singleton.layer("a", Effect.die(ignored)), Singleton.layer("b", Effect.die(bug))).pipe(
      Layer.provide(ErrorReporter.layer([ErrorReporter.make(({ error }) => heard.push(error.message))]))
    )
    yield* Effect.provideService(Effect.provide(Effect.sleep("1 second"), jobs), Dlock.Dlock, (yield* start()).dlock)
    assert.deepStrictEqual(heard, [bug.message])
  }).pipe(TestEdition.silent))

const promiseJobs: Record<string, (locks: DlockPromise.Instance, job: () => Promise<number>) => unknown> = {
  "cron job": (locks, job) => locks.cron("k", "* * * * * *", job, plainCron),
  refresh: async (locks, job) => {
    const options = { keep: 10, stale: "1 hour" } as const
    await locks.fanout("k", () => 1, options)
    await setTimeout(2 * options.keep)
    await locks.fanout("k", job, options)
  }
}

for (const [name, start] of Object.entries(promiseJobs)) {
  it(`G110: The tracker in the layer of a promise instance gets the original error of a ${name}`, async ({ onTestFinished }) => {
    const heard = await new Promise<ReadonlyArray<unknown>>((resolve) => {
      const locks = DlockPromise.make(Layer.merge(Dlock.layerMemory, layerTracker(resolve)))
      onTestFinished(() => locks.close())
      start(locks, () => Promise.reject(bug))
    })
    assert.sameMembers([...heard], [bug])
  })
}

it("G110: What a promise throws to stop is a cancellation, whatever its name", async () => {
  const heard: Array<unknown> = []
  const locks = DlockPromise.make(Layer.merge(Dlock.layerMemory, layerTracker((errors) => heard.push(...errors))))
  const untilAborted = (signal: AbortSignal, stop: () => unknown) =>
    new Promise((_, reject) => {
      signal.addEventListener("abort", () => reject(new Error("canceled")))
      stop()
    })
  let terms = 0
  await locks.singleton("a", ({ signal }) => ++terms === 1 ? untilAborted(signal, () => locks.askRelease("a")) : null)
  await new Promise<void>((onStart) =>
    locks.cron("b", "* * * * * *", ({ signal }) => untilAborted(signal, onStart), plainCron)
  )
  await locks.close()
  assert.deepStrictEqual([heard, terms], [[], 2])
})
