/** The arguments, spans and metrics of `Singleton.cron`. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { inspect } from "node:util"
import { Dlock, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { runForkedFibers } from "../../support/until.js"
import { test } from "./fleet.js"

const failureOf = <E, R>(layer: Layer.Layer<never, E, R>) =>
  Effect.map(Effect.flip(Effect.sandbox(Layer.build(layer))), (cause) => String(Cause.squash(cause)))

const nightly = ["k", "0 3 * * *", Effect.void] as const
const invalid: ReadonlyArray<readonly [ReadonlyArray<unknown>, RegExp]> = [
  [["", "0 3 * * *", Effect.void], /InvalidKeyError/],
  [["k", "0 3 30 2 *", Effect.void, plainCron], /"0 3 30 2 \*" names no date/],
  [["k", "@reboot", Effect.void, plainCron], /"@reboot" is invalid.*such as "0 3 \* \* \*"/],
  [["k", undefined, Effect.void, plainCron], /expression must be a string/],
  [["k", "0 3 * * *", undefined, plainCron], /job of `Singleton.cron` must be an effect/],
  [["k", "0 3 * * *", async () => {}, plainCron], /use `locks.cron`/],
  [[...nightly, "Europe/Berlin"], /options must be an object/],
  [nightly, /needs the options `maxRun` and `recover`.*longest healthy run.*only if the job can safely run twice/],
  [[...nightly, { recover: true }], /needs the option `maxRun`\. Set `maxRun`(?!.*recover)/],
  [[...nightly, { maxRun: 1_000, recover: undefined }], /needs the option `recover`\. Set `recover: true` only if/],
  ...[{ timeZone: "Berlin" }, { maxDelay: 999 }, { maxDelay: Infinity }, { maxRun: 0 }, { recover: "yes" }, {
    ttl: NaN
  }]
    .map((options) =>
      [[...nightly, { ...plainCron, ...options }], new RegExp(`option \`${Object.keys(options)}\``)] as const
    )
]

it.effect("An invalid argument fails the layer, and the expressions that its error advises are valid", () =>
  Effect.gen(function*() {
    for (const [input, message] of invalid) {
      assert.match(yield* failureOf<unknown, Dlock.Dlock>(Reflect.apply(Singleton.cron, undefined, input)), message)
    }
    const [, first, second] = /such as "(.*)" or "(.*)"/.exec(
      yield* failureOf(Singleton.cron("k", "", Effect.void, plainCron))
    )!
    for (const advised of [first!, second!]) yield* Layer.build(Singleton.cron("k", advised, Effect.void, plainCron))
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

it.effect("A copy of the service runs it, and one that was written by hand says why it cannot", () =>
  Effect.gen(function*() {
    const dlock = yield* Dlock.Dlock
    const on = (service: Dlock.Service) =>
      Layer.provide(Singleton.cron(...nightly, plainCron), Layer.succeed(Dlock.Dlock, service))
    yield* Layer.build(on({ ...dlock }))
    assert.include(yield* failureOf(on(Object(Object.fromEntries(Object.entries(dlock))))), "written by hand")
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

it.effect("One step of the test clock runs every tick on its way", () =>
  Effect.gen(function*() {
    const hours: Array<number> = []
    const job = ({ scheduledAt }: Singleton.CronContext) =>
      Effect.delay(Effect.sync(() => hours.push(scheduledAt.getTime() / 3_600_000)), "1 minute")
    yield* Effect.provide(TestClock.adjust("3 days"), Singleton.cron("k", "0 3 * * *", job, plainCron))
    assert.deepStrictEqual(hours, [3, 27, 51])
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("Each run has a root span, the schedule has none, and neither span nor log has the fields of an error", () =>
  Effect.gen(function*() {
    const [names, shown]: [Array<string>, Array<unknown>] = [[], []]
    const roots: Array<boolean> = []
    const job = Effect.flatMap(Effect.currentSpan, ({ parent }) => {
      roots.push(Option.isNone(parent))
      return Effect.fail(Object.assign(new Error("denied"), { authorization: "hunter2" }))
    })
    yield* Effect.provide(TestClock.adjust("150 seconds"), Singleton.cron("k", "* * * * *", job, plainCron)).pipe(
      Effect.withSpan("main"),
      TestEdition.traced(({ exit, name }) => void (names.push(name), shown.push(exit))),
      TestEdition.loggedTo((line) => void shown.push(line))
    )
    assert.deepStrictEqual([names, roots], [["Dlock.cron", "Dlock.cron", "main"], [true, true]])
    assert.include(inspect(shown, { depth: 9 }), "denied")
    assert.notInclude(inspect(shown, { depth: 9 }), "hunter2")
  }).pipe(Effect.provide(Dlock.layerMemory)))

test("The time of the last success is that of the job's end", ({ at, host, succeededAt }) =>
  Effect.gen(function*() {
    yield* Effect.all([host({ work: Effect.sleep("7 seconds") }), at(125)])
    assert.strictEqual(yield* succeededAt, 67)
  }))

it.effect("The gauge is 1 for each of 120 failing keys, until the last of their layers has closed", () =>
  Effect.gen(function*() {
    const keys = Array.from({ length: 120 }, (_, i) => `job-${i}`)
    const register = Effect.forEach(
      keys,
      (key) => Layer.build(Singleton.cron(key, "* * * * *", Effect.fail("broken"), plainCron))
    )
    const assertAll = (value: number) =>
      Effect.map(
        TestEdition.metrics,
        (all) => assert.deepStrictEqual(keys.map((key) => all.get(`dlock_cron_failing ${key}`)), keys.map(() => value))
      )
    const twice = Effect.all([register, assertAll(0), TestClock.adjust("70 seconds"), runForkedFibers, assertAll(1)])
    yield* Effect.scoped(Effect.all([register, Effect.scoped(twice), assertAll(1)]))
    yield* assertAll(0)
  }).pipe(Effect.provide(Dlock.layerMemory), TestEdition.silent))

it.effect("R73: In memory, a step of the test clock runs all of 100 jobs", () =>
  Effect.gen(function*() {
    let runs = 0
    for (let i = 0; i < 100; i++) {
      yield* Layer.build(Singleton.cron(`job-${i}`, "* * * * *", Effect.sync(() => runs++), plainCron))
    }
    assert.deepStrictEqual(yield* Effect.replicateEffect(Effect.map(TestClock.adjust(60_000), () => runs), 2), [
      100,
      200
    ])
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))
