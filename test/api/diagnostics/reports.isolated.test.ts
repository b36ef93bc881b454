/** The limits on log lines, and what spans and errors say. test/system/alerts has the table of faults. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../src/DlockError.js"
import type { Lock } from "../../../src/index.js"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"
import { runForkedFibers } from "../../support/until.js"

const linesOf = <E>(effect: Effect.Effect<unknown, E, Dlock.Dlock>) => {
  const lines: Array<string> = []
  return effect.pipe(
    Effect.provide(Dlock.layerMemory),
    TestEdition.loggedTo(({ cause, message }) => void lines.push(`${String(message)} ${cause}`)),
    Effect.map(() => lines)
  )
}

const metric = (name: string) => Effect.map(TestEdition.metrics, (all) => all.get(name) ?? 0)

const names = (count: number) => Array.from({ length: count }, (_, i) => `key ${i}`)

describe("the limit on log lines", () => {
  const optOut = (lock: Lock.Lock) => lock.guard(Effect.void)
  const leaveToExpire = (key: string) =>
    Effect.andThen(Dlock.once(key, { renew: false, ttl: 100 }), TestClock.adjust(100))

  const exceedMaxRun = (ids: ReadonlyArray<string>) =>
    Effect.all([
      Effect.forEach(ids, (id) => Effect.flip(Dlock.fanout(id, Effect.never, { maxRun: 100 })), {
        concurrency: "unbounded"
      }),
      Effect.andThen(runForkedFibers, TestClock.adjust(100))
    ], { concurrency: 2 })

  it.effect("Each minute, 20 shared jobs get a line, once each, and all are counted", () =>
    Effect.gen(function*() {
      const before = yield* metric("dlock_fanout_dropped_total MaxRun")
      const lines = yield* linesOf(Effect.all([
        exceedMaxRun(["key 0"]),
        exceedMaxRun(names(50)),
        TestClock.adjust("1 minute"),
        exceedMaxRun(["key 0"])
      ]))
      const ids = lines.map((line) => /"(.*?)"/.exec(line)?.[1])
      assert.deepStrictEqual([new Set(ids.slice(0, 20)).size, ids.slice(20)], [20, ["key 0"]])
      assert.strictEqual((yield* metric("dlock_fanout_dropped_total MaxRun")) - before, 52)
    }))

  it.effect("The log names each of 2,000 lost scoped locks, many to a line", () =>
    Effect.gen(function*() {
      const keys = names(2_000)
      const lines = yield* linesOf(Effect.flip(Effect.scoped(Effect.gen(function*() {
        for (const key of keys) yield* Effect.andThen(Effect.flatMap(Dlock.once(key), optOut), Dlock.forceRelease(key))
        yield* Effect.andThen(runForkedFibers, TestClock.adjust("1 second"))
      }))))
      assert.isBelow(lines.length, 100)
      for (const words of ["its scope is still open", "lost before its scope closed"]) {
        const named = lines.filter((line) => line.includes(words)).join().match(/key \d+/g)
        assert.sameMembers([...new Set(named)], keys, words)
      }
    }))

  it.effect("The keys that are logged at closing reach a logger that the layer was built without", () =>
    Effect.gen(function*() {
      const lines: Array<unknown> = []
      yield* Effect.forEach(names(50), leaveToExpire).pipe(
        Effect.scoped,
        Effect.provide(Layer.merge(Dlock.layerMemory, TestEdition.layerLogger((message) => lines.push(message))))
      )
      assert.lengthOf(String(lines.at(-1)).match(/key \d+/g) ?? [], 30)
    }))

  it.effect("Below the limit, each loss of the same lock has its own line", () =>
    Effect.gen(function*() {
      const lose = Effect.scoped(leaveToExpire("k"))
      const lines = yield* linesOf(Effect.all([lose, lose, lose]))
      assert.deepStrictEqual(lines.map((line) => line.includes("LockLostError")), [true, true, true])
    }))

  it.effect("Failed refreshes are limited too", () =>
    Effect.gen(function*() {
      const askAll = (job: Effect.Effect<void, string>) =>
        Effect.forEach(names(50), (id) => Dlock.fanout(id, job, { keep: 10, stale: "1 hour" }))
      const lines = yield* linesOf(
        Effect.all([askAll(Effect.void), TestClock.adjust(20), askAll(Effect.fail("boom")), runForkedFibers])
      )
      assert.lengthOf(lines, 20)
    }))
})

for (const [job, cleanup] of [["stops", Effect.void], ["hangs", Effect.sleep("1 minute")]] as const) {
  it.effect(`R85: \`maxHold\` counts one loss for a job that ${job}`, () =>
    Effect.gen(function*() {
      const losses = Effect.map(
        TestEdition.metrics,
        (all) => [...all].filter(([name]) => name.startsWith("dlock_lost_total"))
      )
      const before = new Map(yield* losses)
      const call = Effect.flip(Dlock.withLock(Effect.ensuring(Effect.never, cleanup), "k", { maxHold: 100 }))
      const time = Effect.replicateEffect(Effect.andThen(runForkedFibers, TestClock.adjust("1 second")), 62)
      yield* linesOf(Effect.all([call, time], { concurrency: 2 }))
      const counted = (yield* losses).map(([name, count]) => [name, count - (before.get(name) ?? 0)])
      assert.deepStrictEqual(counted.filter(([, count]) => count !== 0), [["dlock_lost_total MaxHold", 1]])
    }))
}

describe("spans", () => {
  const silently = TestEdition.traced(() => {})

  for (const options of [undefined, { hold: 100 }]) {
    it.effect(`Each span of a leader begins its own trace, and no span keeps its log: ${JSON.stringify(options)}`, () =>
      Effect.gen(function*() {
        const done = yield* Deferred.make<void, unknown>()
        const work = Effect.gen(function*() {
          yield* Effect.log("handled")
          const [own, message] = [yield* Effect.currentSpan, yield* Effect.withSpan(Effect.currentSpan, "message")]
          assert.isEmpty(Reflect.get(own, "events") ?? [])
          assert.isTrue(Option.isNone(message.parent))
          // A logger exports these.
          assert.match(`${own.traceId} ${own.spanId}`, /^\w{32} \w{16}$/)
        })
        const leader = Singleton.layer(
          "k",
          Effect.flatMap(Effect.exit(work), (exit) => Deferred.done(done, exit)),
          options
        )
        yield* Effect.scoped(Effect.andThen(Layer.build(leader), Deferred.await(done))).pipe(
          Effect.withSpan("startup"),
          silently
        )
      }).pipe(Effect.provide(Dlock.layerMemory)))
  }

  it.effect("The work of a plain singleton stays in the trace of its caller", () =>
    Effect.gen(function*() {
      const [outer, inner] = [yield* Effect.currentSpan, yield* Dlock.singleton("migrate", Effect.currentSpan)]
      assert.deepStrictEqual([inner.name, inner.traceId], ["Dlock.singleton", outer.traceId])
    }).pipe(Effect.withSpan("main"), silently, Effect.provide(Dlock.layerMemory)))

  it.live("The call whose job has exceeded `maxRun` is still its leader", () =>
    Effect.gen(function*() {
      const roles: Array<unknown> = []
      yield* Effect.flip(Dlock.fanout("id", Effect.never, { maxRun: 10 })).pipe(
        TestEdition.traced(({ attributes }) => void roles.push(attributes.get("dlock.role")))
      )
      assert.deepStrictEqual(roles, ["leader"])
    }).pipe(Effect.provide(Dlock.layerMemory), TestEdition.silent))

  it.live("A promise `handOver` fails no span, but an effect that releases its own lock does", () =>
    Effect.gen(function*() {
      const failed: Array<string> = []
      const traced = TestEdition.traced(({ exit, name }) => void (Exit.isFailure(exit) && failed.push(name)))
      const tracer = yield* traced(TestEdition.layerOfFiber)
      yield* Effect.promise(async () => {
        await using locks = DlockPromise.make(Layer.merge(Dlock.layerMemory, tracer))
        const adopted = await locks.adopt(await (await locks.acquire("k")).handOver())
        await adopted.handOver()
      })
      assert.deepStrictEqual(failed, [])
      const stepsDown = Dlock.withLock((lock) => Effect.andThen(lock.release, Effect.never), "k")
      yield* traced(Effect.flip(Effect.provide(stepsDown, Dlock.layerMemory)))
      assert.deepStrictEqual(failed, ["Dlock.hold", "Dlock.withLock"])
    }))
})

it.effect("A `BackendError` of the caller's own effect keeps its name, and is not counted", () =>
  Effect.gen(function*() {
    const count = metric("dlock_backend_errors_total Refused")
    const before = yield* count
    const own = () =>
      Effect.fail(new BackendError({ operation: "write", reason: "Refused", outcome: "NotApplied", cause: "no" }))
    const calls: ReadonlyArray<Effect.Effect<unknown, unknown, Dlock.Dlock>> = [
      Dlock.withLock(Dlock.withLock(own(), "inner"), "outer"),
      Dlock.singleton("k", own(), { wait: 0 }),
      Effect.scoped(Effect.flatMap(Dlock.once("k"), (lock) => lock.guard(own())))
    ]
    for (const call of [...calls, ...calls.map(TestEdition.traced(() => {}))]) {
      assert.propertyVal(yield* Effect.flip(call), "operation", "write")
    }
    assert.strictEqual(yield* count, before)
  }).pipe(Effect.provide(Dlock.layerMemory)))
