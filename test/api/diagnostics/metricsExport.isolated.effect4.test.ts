/** The exported metrics, and whether they have all that the dashboard and the alerts in docs/dashboards use. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import { readFileSync } from "node:fs"
import { Dlock, Singleton } from "../../../src/index.js"
import { sharedRedis } from "../../support/needs.js"
import { plainCron } from "../../support/plainCron.js"
import { until } from "../../support/until.js"

/** Parses the text format of Prometheus into the labels of each metric, and the values of each label. */
const read = (text: string) => {
  const series = new Map<string, Map<string, Set<string>>>()
  for (const line of text.split("\n")) {
    if (line === "" || line.startsWith("#")) continue
    const [, name = "", labels = "", value = ""] = /^(\w+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? assert.fail(line)
    assert.isFalse(Number.isNaN(Number(value.replace("Inf", "Infinity"))), line)
    const known = series.get(name) ?? new Map<string, Set<string>>()
    for (const [, label = "", said = ""] of labels.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)) {
      known.set(label, (known.get(label) ?? new Set()).add(said))
    }
    series.set(name, known)
  }
  return series
}

const expressions = {
  "grafana.json": (text: string) => Array.from(text.matchAll(/"expr": "(.*)"/g), ([, expr]) => JSON.parse(`"${expr}"`)),
  "alerts.yml": (text: string) => Array.from(text.matchAll(/expr: (.*)/g), ([, expr = ""]) => expr)
}

/** Leaves out the second name that a gauge can have over OTLP, which test/system/alerts checks. */
const asScraped = (expression: string): string =>
  expression.replaceAll(/\{__name__=~"(\w+)\(_ratio\)\?"/g, "$1{").replaceAll("_ratio", "")

describe("metrics for Prometheus", () => {
  it.live("The exported metrics have every series and label that the dashboard and the alerts use", () =>
    Effect.gen(function*() {
      yield* Dlock.withLock(Effect.void, "k")
      yield* Dlock.singleton("nightly", Effect.void)
      yield* Layer.build(Singleton.layer("outbox", Effect.void, { every: "1 second", maxRun: "1 second" }))
      yield* until(() => Effect.runPromise(PrometheusMetrics.format()), (text) => text.includes(`key="outbox"`))
      yield* Effect.provide(Effect.void, Singleton.cron("report", "0 3 * * *", Effect.void, plainCron))
      const series = read(yield* PrometheusMetrics.format())
      for (const [file, expressionsOf] of Object.entries(expressions)) {
        const found = expressionsOf(readFileSync(`docs/dashboards/${file}`, "utf8"))
        assert.isAbove(found.length, 5, file)
        for (const expression of found.map(asScraped)) {
          const names: ReadonlyArray<string> = expression.match(/\bdlock_\w+/g) ?? []
          assert.isNotEmpty(names, expression)
          for (const name of names) assert(series.has(name), `${file}: there is no ${name}`)
          const labels = series.get(names[0]!)!
          for (const [, label = "", value = ""] of expression.matchAll(/(\w+)=~?"([^"$]*)"/g)) {
            for (const one of value.split("|")) assert(labels.get(label)?.has(one), `${file}: no ${label}="${one}"`)
          }
        }
      }
    }).pipe(Effect.provide(Dlock.layerRedis(sharedRedis()))))
})
