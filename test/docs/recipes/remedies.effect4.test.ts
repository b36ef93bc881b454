/** Remedies of the manual, each with and without, in virtual time. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import { Effect, Layer, Option } from "effect"
import { Dlock, Singleton } from "effect-dlock"
import { test } from "../../support/virtualProcesses.js"

for (const givesUp of [false, true]) {
  test(`A sick leader that ${givesUp ? "fails after five rounds makes way" : "only logs its errors stops all work"}`, (start) =>
    Effect.gen(function*() {
      let rounds = 0
      const lead = (round: Effect.Effect<unknown, string>) => {
        const paced = Effect.delay(round, "1 second")
        const work = Effect.forever(givesUp ? Effect.retry(paced, { times: 4 }) : Effect.ignore(paced))
        return Effect.flatMap(
          start(),
          ({ dlock }) => Effect.provideService(Layer.build(Singleton.layer("k", work)), Dlock.Dlock, dlock)
        )
      }
      yield* Effect.andThen(lead(Effect.fail("denied")), Effect.sleep(10))
      yield* Effect.andThen(lead(Effect.sync(() => rounds++)), Effect.sleep("1 minute"))
      assert.closeTo(rounds, givesUp ? 55 : 0, 1)
    }).pipe(TestEdition.silent))
}

for (const linger of [0, 10_000]) {
  test(`With a \`linger\` of ${linger} ms, a caller that times out and retries ${linger ? "gets" : "never gets"} a slow result`, (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      const call = Effect.timeout(dlock.fanout("k", Effect.sleep(3_000), { keep: "1 minute", linger }), 2_000)
      const result = yield* Effect.option(Effect.retry(Effect.delay(call, 100), { times: 4 }))
      assert.strictEqual(Option.isSome(result), linger > 0)
    }))
}

for (const rejects of [false, true]) {
  test(`A job that warms the cache ${rejects ? "with `accept` keeps visitors from waiting" : "with the visitors' call does not"}`, (start) =>
    Effect.gen(function*() {
      const [warmer, visitor] = [(yield* start()).dlock, (yield* start()).dlock]
      const [load, keep] = [Effect.sleep(400), 3_000]
      yield* warmer.fanout("page", load, { keep })
      const warm = warmer.fanout("page", load, { keep, accept: () => !rejects })
      yield* Effect.forkScoped(Effect.forever(Effect.delay(warm, 1_600)))
      const visit = Effect.timeoutOption(visitor.fanout("page", load, { keep }), 10)
      const visits = yield* Effect.replicateEffect(Effect.delay(visit, 100), 100)
      assert.strictEqual(visits.every(Option.isSome), rejects)
    }))
}

for (const isLimited of [false, true]) {
  test(`A process with slow jobs ${isLimited ? "that is limited to half of the permits lets" : "does not let"} the others' calls through`, (start) =>
    Effect.gen(function*() {
      const everySecond = (job: Effect.Effect<void>) =>
        Effect.gen(function*() {
          const { dlock } = yield* start()
          const ofProcess = yield* dlock.semaphore(`api:${crypto.randomUUID()}`, { permits: 2, wait: 5_000 })
          const ofAll = yield* dlock.semaphore("api", { permits: 4, wait: 2_000 })
          const call = ofAll.withPermits(1)(job)
          const isServed = Effect.isSuccess(isLimited ? ofProcess.withPermits(1)(call) : call)
          const calls = Array.from({ length: 30 }, (_, i) => Effect.delay(isServed, 1_000 * i))
          return yield* Effect.all(calls, { concurrency: "unbounded" })
        })
      const [, healthy] = yield* Effect.all([10_000, 100].map((millis) => everySecond(Effect.sleep(millis))), {
        concurrency: 2
      })
      assert.strictEqual(healthy!.every(Boolean), isLimited)
    }))
}
