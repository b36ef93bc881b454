/** Runs the rule of docs/recipes.md through `promtool test rules`, on the metrics of a job that has lost its lease. */
import { DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { assert, it, onTestFinished, vi } from "vitest"
import { startRedis } from "../../support/redisServer.js"
import { ensureTool } from "../../support/tools.js"

const [, rules = ""] = /^```yaml\n(.*?)^```$/ms.exec(fs.readFileSync("docs/recipes.md", "utf8")) ?? []

const samplesOf = (text: string) =>
  new Map(Array.from(text.matchAll(/^(dlock_.*) (\S+)$/gm), ([, series = "", value = ""]) => [series, value]))

/** Asserts that exactly these alerts fire when the metrics change from one scrape to the other. */
const assertFiring = (before: string, after: string, alerts: ReadonlyArray<string>): void => {
  const promtool = ensureTool("promtool")
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "alerts-"))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  const earlier = samplesOf(before)
  const test = {
    interval: "1m",
    input_series: Array.from(samplesOf(after), ([series, value]) => ({
      series,
      values: `${earlier.get(series) ?? "_"} ${value} ${value}`
    })),
    promql_expr_test: [{
      expr: `group by (alertname) (ALERTS{alertstate="firing"})`,
      eval_time: "2m",
      exp_samples: alerts.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 }))
    }]
  }
  fs.writeFileSync(path.join(folder, "rules.yml"), rules)
  fs.writeFileSync(path.join(folder, "test.json"), JSON.stringify({ rule_files: ["rules.yml"], tests: [test] }))
  const run = spawnSync(promtool, ["test", "rules", "test.json"], { cwd: folder, encoding: "utf8" })
  assert.strictEqual(run.status, 0, run.error?.message ?? run.stdout + run.stderr)
}

it("SharedJobLost fires for the first job that loses its lease, and not for one that succeeds or fails", async () => {
  const server = await startRedis()
  onTestFinished(() => server.stop())
  const redis = new Redis(server.url)
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  await using locks = DlockPromise.make({ url: server.url, logger })
  await locks.health()
  const atStart = await locks.metrics()

  await locks.fanout("oauth:a", () => 1)
  await locks.fanout("oauth:a", () => Promise.reject(new Error("refused"))).catch(() => {})
  const healthy = await locks.metrics()

  let runs = 0
  await locks.fanout("oauth:a", async () => void (++runs === 1 && await redis.flushall()))
  redis.disconnect()
  await vi.waitFor(() => assert.match(logger.warn.mock.calls.join("\n"), /The shared job.*oauth:a/), 20_000)
  const lost = await locks.metrics()

  assertFiring(atStart, healthy, [])
  assertFiring(healthy, lost, ["SharedJobLost"])
})
