/** Two processes take two keys in opposite order. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { is, redis, serve, test, untilWaiting, workerOf } from "../../support/faults.js"
import { longLimit } from "../../support/longLimit.js"
import { longTtl } from "../../support/longTtl.js"

test("`lockLimits.wait` ends a deadlock: one call fails, and the other goes on", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const { dlock } = yield* serve(url, { commandTimeout: longLimit })
    const common = { url, ttl: longTtl, commandTimeout: longLimit }
    const [patient, limited] = yield* Effect.all([
      workerOf("transfer", { ...common, key: "a", inner: "b" }),
      workerOf("transfer", { ...common, key: "b", inner: "a", lockLimits: { wait: 500 } })
    ], { concurrency: 2 })
    for (const worker of [patient, limited]) yield* Effect.promise(() => worker.next(is("held")))
    patient.send("ask")
    yield* untilWaiting(dlock, "b", 1)
    limited.send("ask")
    const ends = yield* Effect.promise(() => Promise.all([patient.next(is("closed")), limited.next(is("closed"))]))
    assert.deepStrictEqual(ends.map(({ exit }) => exit), ["success", "LockAcquisitionError"])
    yield* dlock.multi(["a", "b"])
  }))
