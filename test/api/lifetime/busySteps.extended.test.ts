/** The advice of docs/locks-in-depth.md on synchronous steps, with Effect and in shared jobs. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { Dlock } from "../../../src/index.js"
import { redisUrl } from "../../support/needs.js"

const ttl = 2_000
const block = (millis: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis)

const calls = {
  withLock: (job: Effect.Effect<unknown>) => Dlock.withLock(job, randomUUID()),
  fanout: (job: Effect.Effect<unknown>) => Dlock.fanout(randomUUID(), Effect.as(job, "done"))
}

for (const [name, call] of Object.entries(calls)) {
  for (const jobs of [1, 4]) {
    it.live(`${name} keeps its lease if one step of each of ${jobs} jobs adds up to a tenth of the ttl`, () =>
      Effect.gen(function*() {
        let runs = 0
        const step = Effect.andThen(Effect.sync(() => block(ttl / 10 / jobs)), Effect.sleep(1))
        const job = Effect.andThen(Effect.sync(() => runs++), Effect.replicateEffect(step, 25))
        const calling = Effect.suspend(() => Effect.asVoid<unknown, unknown, Dlock.Dlock>(call(job)))
        yield* Effect.replicateEffect(calling, jobs, { concurrency: "unbounded" })
        // A shared job that has lost its lease runs again.
        assert.strictEqual(runs, jobs)
      }).pipe(Effect.provide(Dlock.layerRedis({ url: redisUrl(), ttl }))))
  }
}
