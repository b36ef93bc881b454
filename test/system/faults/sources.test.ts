/** Three processes with 50 callers each share a token and a slow report. `SOAK_SECONDS=60` runs each for a minute. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { is, redis, soakMillis, test, untilEnough, workerOf } from "../../support/faults.js"
import { sourceMillis, sources, tokenMillis, usedShare } from "./sources.js"

const millis = soakMillis(3)

const play = (role: string, isEnough: (source: Effect.Success<typeof sources>) => boolean) =>
  Effect.gen(function*() {
    const [{ url }, source] = yield* Effect.all([redis, sources])
    const options = { url, key: source.url, count: 50, ttl: 10_000, commandTimeout: 5_000 }
    const workers = yield* Effect.replicateEffect(workerOf(role, options), 3, { concurrency: 3 })
    yield* untilEnough(millis, () => isEnough(source))
    assert.isTrue(isEnough(source), "the source was asked often enough")
    for (const worker of workers) worker.send("stop")
    const figures = yield* Effect.promise(() => Promise.all(workers.map((worker) => worker.next(is("figures")))))
    const all = (name: string): ReadonlyArray<number> => figures.map((one) => one[name])
    return { ...source, all, sum: (name: string) => all(name).reduce((a, b) => a + b) }
  })

test(
  "G93, G94: No valid token is replaced and no call gets an expired one, although callers time out",
  () =>
    Effect.gen(function*() {
      const { all, counts, issuedAt, sum } = yield* play("token", ({ issuedAt }) => issuedAt.length >= 4)
      const shortest = Math.min(...issuedAt.slice(1).map((at, i) => at - issuedAt[i]!))
      assert.isAtLeast(issuedAt.length, 4)
      assert.deepStrictEqual([counts.refused, sum("expired")], [0, 0])
      assert.isAtLeast(shortest, usedShare * tokenMillis)
      assert.isAbove(Math.min(...all("served"), ...all("timedOut")), 0)
    }),
  millis + 90_000
)

test("G95: With `stale`, no caller waits for the source after the first result", () =>
  Effect.gen(function*() {
    const { all } = yield* play("report", ({ counts }) => counts.reports >= 5)
    assert.isAtLeast(Math.min(...all("latest")), 3)
    assert.isBelow(Math.max(...all("longestMillis")), 0.8 * sourceMillis)
  }), millis + 90_000)
