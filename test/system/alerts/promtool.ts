/** Runs docs/dashboards/alerts.yml through `promtool test rules`. */
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { assert } from "vitest"
import { ensureTool } from "../../support/tools.js"

export const rules = path.resolve("docs/dashboards/alerts.yml")

/** The values of each series in promtool's notation, one for each minute. */
export type Series = Readonly<Record<string, string>>

/** Asserts that exactly these alerts fire at some time within an hour. */
export const assertFiring = (series: Series, alerts: ReadonlyArray<string>): void => {
  const promtool = ensureTool("promtool")
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "alerts-"))
  const test = {
    interval: "1m",
    input_series: Object.entries(series).map(([series, values]) => ({ series, values })),
    promql_expr_test: [{
      expr: `group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[2h]))`,
      eval_time: "1h",
      exp_samples: alerts.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 }))
    }]
  }
  const file = path.join(folder, "test.json")
  // Out of step with the scrapes, as on a real server. In step, Prometheus 2 has one more sample in each window.
  fs.writeFileSync(file, JSON.stringify({ rule_files: [rules], evaluation_interval: "45s", tests: [test] }))
  const { error, status, stderr, stdout } = spawnSync(promtool, ["test", "rules", file], { encoding: "utf8" })
  fs.rmSync(folder, { recursive: true })
  assert.strictEqual(status, 0, error?.message ?? stdout + stderr)
}
