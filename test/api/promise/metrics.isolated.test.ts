/** It needs a process of its own, because only the first 100 singleton keys of a process get a series. */
import { assert, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { waitFor } from "../../support/until.js"
import { manualJob } from "./support.js"

it("`metrics` returns Prometheus text, with one header for each metric and escaped labels", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const valueOf = (text: string, series: string) =>
    Number(text.split("\n").find((line) => line.startsWith(`${series} `))?.slice(series.length))
  Effect.runSync(Metric.update(Metric.counter("of_the_program"), 1))
  const before = await locks.metrics()
  await locks.singleton(`a"b\\\nc`, () => {})
  const after = await locks.metrics()
  const grown = [
    `dlock_acquire_total{kind="lock",outcome="Acquired"}`,
    ...["_bucket{le=\"1800\"}", "_bucket{le=\"+Inf\"}", "_count"].map((part) => `dlock_wait_seconds${part}`)
  ]
  assert.deepStrictEqual(grown.map((series) => valueOf(after, series) - valueOf(before, series)), [1, 1, 1, 1])
  assert.isAbove(valueOf(after, String.raw`dlock_singleton_success_timestamp_seconds{key="a\"b\\\nc"}`), 1e9)
  assert.match(
    after,
    /^(?:(?:# HELP \w+ .+|# TYPE \w+ (?:counter|gauge|histogram)|dlock_\w+(?:\{.+\})? [-+.e\d]+)\n)+$/
  )
  const types = after.match(/^# TYPE .*/gm) ?? []
  assert.includeMembers(types, ["# TYPE dlock_acquire_total counter", "# TYPE dlock_wait_seconds histogram"])
  assert.notMatch(after, /Infinity|of_the_program/)
  assert.lengthOf(new Set(types), types.length)
})

it("The success metric of a leader is 0 until a round has succeeded", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const success = async () => Number(/success_timestamp_seconds\{key="relay"\} (\S+)/.exec(await locks.metrics())?.[1])
  const job = manualJob()
  locks.leader("relay", job.run, { every: "1 minute", maxRun: "1 minute" })
  await job.started
  const before = await success()
  job.resolve()
  assert.strictEqual(before, 0)
  await waitFor(async () => await success() > 1e9)
})
